package io.tenure;

import io.tenure.internal.runtime.Blocking;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import org.jspecify.annotations.Nullable;

/**
 * Describes a fair lock. It is immutable, cheap to create, and holds nothing itself.
 *
 * <p>Each acquisition has its own place in the queue, so a holder that acquires again waits for itself. Use {@link HeldLock#reenter} or
 * {@link #asJavaLock} for re-entry. A call that times out, is interrupted or is cancelled gives its place up.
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
    default DistributedLock ephemeral() {
        throw new UnsupportedOperationException("this lock cannot be ephemeral");
    }

    /** Returns a lock on further names too, up to 64 in all. It has one token. The order of the names cannot cause a deadlock. */
    DistributedLock and(String... names);

    /** Returns a lock that is lost and released this long after each acquisition, even if its holder still works. */
    DistributedLock expireAfter(Duration limit);

    /** Waits for the lock without a time limit, also through outages. */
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
     * Like {@link #acquire()}, without blocking. To stop waiting, cancel this future, or call {@code orTimeout} on it. A timeout or an
     * interrupt of its {@code get} cancels it too. The {@code get} of a dependent stage does not.
     *
     * <p>On Java 9 and later, the call also stops if all stages that directly depend on it end first. But if a stage times out between the
     * acquisition and its own start, nobody closes the lock. So prefer {@link #acquireAsync(Duration)}.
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
     * <p>A call for both held and new names waits for the new ones. It fails if it finds a cycle with another caller, or if others have
     * waited for this thread for 30 s while its own wait has made no progress. After a success, the names have
     * {@linkplain HeldLock#token(String) different tokens}, and {@link HeldLock#token()} returns the lowest.
     */
    default ThreadLock asUpgradableLock() {
        return asJavaLock();
    }

    /** Changes the stored number of permits of the semaphore. If it decreases, holders keep their permits until they release them. */
    default void resize(int permits) {
        Blocking.join(resizeAsync(permits));
    }

    /** Like {@link #resize}, without blocking. */
    CompletableFuture<Void> resizeAsync(int permits);
}
