package io.tenure;

import java.util.concurrent.locks.Lock;

/**
 * A re-entrant lock that belongs to a thread. If that thread dies, the client logs this, and releases the lock.
 *
 * <p>After a loss, re-entry and {@link #unlock} throw a {@link LockLostException}. The thread must still unlock as often as it has locked.
 * Unlocking on another thread throws an {@link IllegalMonitorStateException}, and so does an upgrade from shared to exclusive. Conditions
 * are not supported.
 *
 * <p>A thread can re-enter with some of the names that it has locked together, and a writer can lock the shared side. Each of these views
 * has its own count. The whole first acquisition stays until the last unlock, so a downgrade admits no other readers. A call for both held
 * and further names throws an {@link IllegalMonitorStateException}. {@link DistributedLock#asUpgradableLock} allows this, and upgrades.
 *
 * <p>A thread need not unlock a lock with a {@linkplain DistributedLock#expireAfter limit}. After the limit, its next call is a new
 * acquisition. The client forgets the old one a minute later. A re-entry can extend the limit, and never shortens it. A re-entry without
 * a limit suspends the limit until its unlock.
 */
public interface ThreadLock extends Lock {
    /**
     * Returns whether the calling thread must still unlock it, also after a loss. So {@code if (isHeldByCurrentThread()) unlock()} does not
     * hide a loss. To ask whether the lock still protects the work, use {@link #held}.
     */
    boolean isHeldByCurrentThread();

    /** Returns how often the calling thread must unlock it. A loss does not change this. */
    int holdCount();

    /**
     * Returns the acquisition of the calling thread, for its token, callbacks and transactions. Do not close it.
     *
     * @throws IllegalMonitorStateException if this thread has not locked it
     */
    HeldLock held();
}
