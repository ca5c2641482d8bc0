package io.tenure.spring.integration;

import io.tenure.ClosedException;
import io.tenure.HeldLock;
import io.tenure.Subscription;
import io.tenure.TenureException;
import io.tenure.ThreadLock;
import io.tenure.internal.locks.AnnotatedWork;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.Condition;
import org.jspecify.annotations.Nullable;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;

/**
 * The lock of one {@link LockRegistryLeaderInitiator}. It interrupts the initiator's thread when the lease is at risk or lost. The
 * initiator then unlocks, tells its candidate, and campaigns again. So the leader steps down in time, however long its heartbeat is.
 */
final class LeaderLock implements ThreadLock {
    private final ThreadLock lock;
    /** An initiator that restarts can briefly have two threads. */
    private final Map<Thread, Subscription> interrupts = new ConcurrentHashMap<>();
    /** The lock of a leader that is stepping down. */
    private final AtomicReference<@Nullable HeldLock> previous = new AtomicReference<>();

    LeaderLock(ThreadLock lock) {
        this.lock = lock;
    }

    /** The initiator calls this to campaign, and for each heartbeat. */
    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        if (lock.isHeldByCurrentThread() && lock.held().isAtRisk()) {
            // The candidate may have ignored the interrupt.
            throw new TenureException("stepping down, because " + lock + " is at risk");
        }
        HeldLock old = previous.getAndSet(null);
        if (old != null) {
            old.closeAsync();
        }
        boolean isLocked = lock.tryLock(time, unit);
        if (isLocked && lock.holdCount() == 1) {
            try {
                lock.held().coverWork();
            } catch (ClosedException e) {
                lock.unlock();
                throw e;
            }
            interrupts.put(Thread.currentThread(), AnnotatedWork.interruptAtRisk(lock.held()));
        }
        return isLocked;
    }

    /** The initiator tells its candidate only after the last unlock, so that must not wait for the cluster. */
    @Override
    public void unlock() {
        Subscription interrupt = lock.holdCount() == 1 ? interrupts.remove(Thread.currentThread()) : null;
        if (interrupt == null) {
            lock.unlock();
            return;
        }
        interrupt.close();
        HeldLock held;
        try {
            held = lock.held().reenter();
        } finally {
            lock.unlock();
        }
        if (held.isAtRisk()) {
            // The next campaign shows that the candidate has stopped. The timer is for an initiator that is stopped before that.
            previous.set(held);
            CompletableFuture.delayedExecutor(held.remaining().toNanos(), TimeUnit.NANOSECONDS, Runnable::run).execute(held::closeAsync);
        } else {
            held.closeAsync();
        }
    }

    @Override
    public void lock() {
        lock.lock();
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
        lock.lockInterruptibly();
    }

    @Override
    public boolean tryLock() {
        return lock.tryLock();
    }

    @Override
    public Condition newCondition() {
        return lock.newCondition();
    }

    @Override
    public boolean isHeldByCurrentThread() {
        return lock.isHeldByCurrentThread();
    }

    @Override
    public int holdCount() {
        return lock.holdCount();
    }

    @Override
    public HeldLock held() {
        return lock.held();
    }
}
