package io.tenure;

import io.tenure.internal.runtime.Blocking;
import java.util.concurrent.CompletableFuture;
import org.jspecify.annotations.Nullable;

/** One acquisition of a lock. It belongs to no thread, so any thread may close it. Close it after a loss too. */
public interface HeldLock extends Held, AutoCloseable {
    /** Returns the name of the lock. Of several names, it is the first in sorted order. */
    String name();

    /** Returns the fencing token. It is higher than that of every earlier holder. */
    long token();

    /**
     * Returns the fencing token for one of the lock's names. It differs from {@link #token()} only if the thread has acquired the names in
     * {@linkplain DistributedLock#asUpgradableLock several calls}.
     */
    long token(String name);

    /** Returns another handle for this acquisition. The lock is released when all its handles are closed. */
    HeldLock reenter();

    /**
     * Interrupts the calling thread if the lock is lost before this handle is closed. When that thread closes the handle, this interrupt
     * is cleared, unless another lock of the thread is lost too. Returns this handle.
     */
    HeldLock interruptOnLoss();

    /**
     * Asks {@link Tenure#close} to interrupt the calling thread, until this handle or the result is closed. Without this call, a closing
     * client only waits for the lock's release. The thread {@linkplain DistributedLock#acquire() owns} the lock during that time.
     *
     * @throws ClosedException if the client is closing, unless this thread or this acquisition already has such work
     */
    Subscription coverWork();

    /** Like {@link #coverWork()}, but calls {@code stop} instead of interrupting the thread. */
    Subscription coverWork(Runnable stop);

    /** Returns the reason that was given to {@code tenure lock break} within the last minute, or null. */
    default @Nullable String breakReason() {
        return Blocking.join(breakReasonAsync());
    }

    /** Like {@link #breakReason}, without blocking. */
    CompletableFuture<@Nullable String> breakReasonAsync();

    /**
     * Releases the lock, also on an interrupted thread. If the cluster does not answer within the request timeout, the release continues in
     * the background. Further calls do nothing.
     *
     * @throws LockLostException if the lock was lost before
     */
    @Override
    default void close() {
        Blocking.join(closeAsync());
    }

    /** Like {@link #close}, without blocking. */
    CompletableFuture<Void> closeAsync();
}
