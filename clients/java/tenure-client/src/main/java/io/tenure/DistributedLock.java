package io.tenure;

import io.tenure.internal.runtime.Blocking;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import org.jspecify.annotations.Nullable;

/**
 * Describes a fair lock. It is immutable, cheap to create, and holds nothing itself.
 *
 * <p>Each acquisition has its own place in the queue. A call that times out, is interrupted or is cancelled gives its place up. For nested
 * calls, use {@link #asJavaLock} or {@link HeldLock#reenter}.
 */
public interface DistributedLock {
    /** Returns the read side of this lock. Shared holders hold it together, and wait for earlier exclusive requests. */
    DistributedLock shared();

    /**
     * Returns a semaphore of this name. The first caller stores the number of permits. All others must pass the same, or one that the
     * semaphore had before a {@link #resize}. The stored number applies.
     */
    DistributedLock permits(int permits);

    /**
     * Returns a semaphore that leaves no key when it is idle. It needs {@link #permits}, and cannot be resized. Callers with different
     * numbers of permits exclude each other.
     */
    DistributedLock ephemeral();

    /** Returns a lock on further names too, up to 64 in all. It has one token. The order of the names cannot cause a deadlock. */
    DistributedLock and(String... names);

    /** Returns a lock that is lost and released this long after each acquisition, even if its holder still works. */
    DistributedLock expireAfter(Duration limit);

    /**
     * Waits for the lock without a time limit, also through outages.
     *
     * <p>A thread owns a lock that it holds through {@link #asJavaLock}, {@link Election#lead}, an annotation or
     * {@link HeldLock#coverWork()}. If it owns the shared side and asks for that side again, this call re-enters. Any other
     * {@link HeldLock} may have moved to another thread, so this call waits for it, and logs a warning after 5 s.
     *
     * @throws IllegalMonitorStateException if the thread would wait for a lock that it owns
     */
    default HeldLock acquire() throws InterruptedException {
        return Blocking.await(this::acquireAsync);
    }

    /**
     * Waits for the lock. A free lock is acquired even with a timeout of zero. In an outage, the call ends after the timeout, but not
     * before 1 s. With a timeout of zero, or before the client's first connection, it may take the request timeout.
     *
     * @throws LockTimeoutException if someone else still holds it
     * @throws UnavailableException if the cluster has not answered
     */
    default HeldLock acquire(Duration timeout) throws InterruptedException {
        return Blocking.await(() -> acquireAsync(timeout));
    }

    /** Returns null at once if someone else holds the lock. A try-with-resources statement accepts that null. */
    default @Nullable HeldLock tryAcquire() {
        return Blocking.join(tryAcquireAsync(Duration.ZERO));
    }

    /** Like {@link #acquire(Duration)}, but returns null if someone else still holds the lock. */
    default @Nullable HeldLock tryAcquire(Duration timeout) throws InterruptedException {
        return Blocking.await(() -> tryAcquireAsync(timeout));
    }

    /**
     * Like {@link #acquire()}, without blocking. The call is cancelled if you stop waiting for this future, or for a stage that you have
     * chained to it: with {@code cancel}, {@code orTimeout}, or a timeout or an interrupt of {@code get}. If the lock is already acquired,
     * your functions still run, and must close it.
     *
     * <p>Other futures cannot cancel the call, such as a {@code copy}, the result of {@code allOf}, or a stage whose function has returned
     * this future. With these, use {@link #acquireAsync(Duration)}.
     */
    CompletableFuture<HeldLock> acquireAsync();

    /** Like {@link #acquire(Duration)}, without blocking. */
    CompletableFuture<HeldLock> acquireAsync(Duration timeout);

    /** Like {@link #tryAcquire(Duration)}, without blocking. */
    CompletableFuture<@Nullable HeldLock> tryAcquireAsync(Duration timeout);

    /** Returns a view that belongs to the locking thread, and is re-entrant. All views of a name on one client share their state. */
    ThreadLock asJavaLock();

    /**
     * Like {@link #asJavaLock}, but a thread may ask for more than it holds. Such a call fails instead of causing a deadlock:
     * {@code tryLock} returns false before its timeout, and {@code lock} throws a {@link LockTimeoutException}.
     *
     * <p>An upgrade from shared to exclusive succeeds only if the thread is the only holder. The lock keeps its token, and stays exclusive
     * until the last unlock.
     *
     * <p>A call for both held and new names waits for the new ones. After a success, the names have
     * {@linkplain HeldLock#token(String) different tokens}, and {@link HeldLock#token()} returns the lowest. It fails in these cases:
     *
     * <ul>
     *   <li>It and another call for several names wait for each other. The client detects that within about 2 s.
     *   <li>It has no timeout, others have queued behind the thread for 30 s, and the queues in which it waits have not moved. This ends
     *       the cycles that the client cannot detect, such as those of three threads or among permits. {@code tryLock} and
     *       {@code @TenureLock} use their own timeout instead.
     *   <li>On etcd, it waits for a thread of the same client, while another thread of that client waits for it. It then fails within 1 s.
     * </ul>
     */
    ThreadLock asUpgradableLock();

    /** Changes the stored number of permits of the semaphore. If it decreases, holders keep their permits until they release them. */
    default void resize(int permits) {
        Blocking.join(resizeAsync(permits));
    }

    /** Like {@link #resize}, without blocking. */
    CompletableFuture<Void> resizeAsync(int permits);
}
