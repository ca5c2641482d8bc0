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
        ThreadOwners.Owned owned = owners.find(spec, found -> !found.isOverdue());
        if (owned == null) {
            return false;
        }
        owned.lock.check();
        if (!owned.spec.isExclusive() && !owned.spec.value.equals(spec.value)) {
            throw new IllegalMonitorStateException("this thread shares " + lock + ", and would wait for itself; unlock it first");
        }
        if (!owned.spec.names.containsAll(spec.names)) {
            throw new IllegalMonitorStateException(
                    "this thread holds only some names of " + lock + ", and could wait for itself; lock all names in the first call");
        }
        owned.enter(spec);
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
        if (owned.leave(spec)) {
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
        ThreadOwners.Owned owned = find();
        return owned == null ? 0 : owned.count(spec);
    }

    @Override
    public HeldLock held() {
        return owned().lock;
    }

    private ThreadOwners.@Nullable Owned find() {
        return owners.find(spec, owned -> owned.count(spec) > 0);
    }

    private ThreadOwners.Owned owned() {
        ThreadOwners.Owned owned = find();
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
