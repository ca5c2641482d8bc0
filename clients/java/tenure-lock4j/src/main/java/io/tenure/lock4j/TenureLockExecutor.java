package io.tenure.lock4j;

import com.baomidou.lock.executor.LockExecutor;
import io.tenure.DistributedLock;
import io.tenure.HeldLock;
import io.tenure.LockLostException;
import io.tenure.Tenure;
import io.tenure.TenureException;
import io.tenure.ThreadLock;
import io.tenure.internal.locks.AnnotatedWork;
import io.tenure.internal.runtime.Arguments;
import java.time.Duration;
import java.util.concurrent.TimeUnit;
import org.jspecify.annotations.Nullable;

/**
 * The executor for {@code @Lock4j} and {@code LockTemplate}. The key of lock4j is the name of the lock.
 *
 * <p>A lock belongs to its thread, and is re-entrant. With {@code autoRelease = false}, it excludes its own thread too. A
 * lock also ends with its application. {@code LockInfo.getLockInstance()} is a {@link HeldLock}, which has the fencing token.
 * A re-entry can extend the time of {@code expire}, and never shortens it.
 */
public final class TenureLockExecutor implements LockExecutor<HeldLock> {
    private final Tenure tenure;

    /** Uses the session of this client. */
    public TenureLockExecutor(Tenure tenure) {
        this.tenure = Arguments.present("client", tenure);
    }

    /** Returns true: unless {@code expire} is positive, a lock is renewed until its release. */
    @Override
    public boolean renewal() {
        return true;
    }

    /** Returns null if someone else still holds the lock after the timeout. Both times are in milliseconds. */
    @Override
    public @Nullable HeldLock acquire(String key, String value, long expire, long acquireTimeout) {
        DistributedLock named = tenure.lock(key);
        DistributedLock limited = expire > 0 ? named.expireAfter(Duration.ofMillis(expire)) : named;
        ThreadLock lock = limited.asJavaLock();
        try {
            AnnotatedCall call = AnnotatedCall.acquiring();
            if (call != null && call.keepsLock) {
                HeldLock kept = limited.tryAcquire(Duration.ofMillis(Math.max(acquireTimeout, 0)));
                if (kept != null) {
                    AnnotatedWork.keepUntilLimit(kept);
                }
                return kept;
            } else if (call != null) {
                call.checkEarlierReads(lock, key);
            }
            return lock.tryLock(acquireTimeout, TimeUnit.MILLISECONDS) ? lock.held() : null;
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw new TenureException("interrupted while waiting for " + lock, e);
        }
    }

    /** Returns false if the lock was lost, has expired, or belongs to another thread. */
    @Override
    public boolean releaseLock(String key, String value, HeldLock held) {
        ThreadLock lock = tenure.lock(key).asJavaLock();
        // After an expiry, this thread may have acquired the lock again.
        if (!lock.isHeldByCurrentThread() || !lock.held().equals(held)) {
            return false;
        }
        try {
            lock.unlock();
            return true;
        } catch (LockLostException e) {
            return false;
        }
    }
}
