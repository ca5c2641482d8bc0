package io.tenure.internal.locks;

import static java.util.concurrent.TimeUnit.NANOSECONDS;

import io.tenure.DistributedLock;
import io.tenure.HeldLock;
import io.tenure.ThreadLock;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Blocking;
import java.time.Duration;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.ReentrantLock;
import org.jspecify.annotations.Nullable;

/** A lock with the rules of {@link ReentrantLock}. Its state is in {@link ThreadOwners}, so all views of a name agree. */
final class JavaLock implements ThreadLock {
    private final DistributedLock lock;
    private final LockSpec spec;
    private final ThreadOwners owners;

    JavaLock(DistributedLock lock, LockSpec spec, ThreadOwners owners) {
        this.lock = lock;
        this.spec = spec;
        this.owners = owners;
    }

    @Override
    public void lock() {
        if (!reenter()) {
            own(Blocking.join(lock.acquireAsync()));
        }
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
        tryLock(Long.MAX_VALUE, NANOSECONDS);
    }

    @Override
    public boolean tryLock() {
        return reenter() || own(lock.tryAcquire());
    }

    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        Duration timeout = Duration.ofNanos(Arguments.present("unit", unit).toNanos(Math.max(time, 0)));
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        return reenter() || own(lock.tryAcquire(timeout));
    }

    private boolean reenter() {
        ThreadOwners.Owned owned = owners.find(spec);
        if (owned == null || owned.isOverdue()) {
            return false;
        }
        owned.lock.check();
        if (!owned.spec.isExclusive() && !owned.spec.value.equals(spec.value)) {
            throw new IllegalMonitorStateException("this thread shares " + lock + ", and would wait for itself; unlock it first");
        }
        owned.count++;
        return true;
    }

    private boolean own(@Nullable HeldLock held) {
        if (held != null) {
            owners.add(new ThreadOwners.Owned(held, spec));
        }
        return held != null;
    }

    @Override
    public void unlock() {
        ThreadOwners.Owned owned = owned();
        if (--owned.count > 0) {
            owned.lock.check();
        } else {
            owners.remove(owned);
            owned.lock.close();
        }
    }

    @Override
    public boolean isHeldByCurrentThread() {
        return holdCount() > 0;
    }

    @Override
    public int holdCount() {
        ThreadOwners.Owned owned = owners.find(spec);
        return owned == null ? 0 : owned.count;
    }

    @Override
    public HeldLock held() {
        return owned().lock;
    }

    private ThreadOwners.Owned owned() {
        ThreadOwners.Owned owned = owners.find(spec);
        if (owned == null) {
            throw new IllegalMonitorStateException(
                    "this thread has not locked " + lock + "; to pass a lock between threads, use acquire()");
        }
        return owned;
    }

    @Override
    public Condition newCondition() {
        throw new UnsupportedOperationException("a distributed lock has no conditions; watch a key instead");
    }

    @Override
    public String toString() {
        return lock.toString();
    }
}
