package io.tenure.spring;

import io.tenure.HeldLock;
import io.tenure.LockTimeoutException;
import io.tenure.Subscription;
import io.tenure.Tenure;
import io.tenure.TenureException;
import io.tenure.ThreadLock;
import io.tenure.internal.locks.AnnotatedWork;
import io.tenure.internal.locks.LockedWork;
import io.tenure.internal.locks.LockedWork.Body;
import io.tenure.internal.spring.CallerTransaction;
import io.tenure.internal.spring.EarlierReads;
import io.tenure.internal.spring.ReturnedWork;
import io.tenure.spring.internal.jpa.LoadedEntities;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.jspecify.annotations.Nullable;
import org.springframework.util.ClassUtils;

/** One call of a method with {@link TenureLock}. It runs the method, and later the task that the method returns, under the lock. */
final class LockedCall {
    static final boolean HAS_TRANSACTIONS = isPresent(CallerTransaction.REQUIRED_CLASS);
    private static final boolean HAS_HIBERNATE =
            isPresent("org.springframework.orm.jpa.EntityManagerHolder") && isPresent("org.hibernate.Session");

    final LockedMethod method;
    final ThreadLock lock;
    private final List<String> names;
    private final Duration wait;

    LockedCall(LockedMethod method, Tenure tenure, List<String> names, Duration wait) {
        this.method = method;
        this.names = names;
        this.wait = wait;
        lock = method.lock(tenure, names);
    }

    static boolean isPresent(String className) {
        return ClassUtils.isPresent(className, LockedCall.class.getClassLoader());
    }

    /** Unlike a returned task, the method itself can suspend the caller's transaction. */
    <E extends Throwable> @Nullable Object acquireAndRun(boolean isMethod, Body<E> body) throws E, InterruptedException {
        boolean followsSnapshot = HAS_TRANSACTIONS && !CallerTransaction.isReentry(lock, names) && CallerTransaction.keepsSnapshot();
        if (followsSnapshot && method.excludesOthers() && !(isMethod && CallerTransaction.isSuspendedBy(method.method, method.beanClass))) {
            throw EarlierReads.snapshotError(method.toString());
        }
        if (acquire()) {
            return runAndUnlock(followsSnapshot, body);
        } else if (method.skips()) {
            return method.resultIfSkipped();
        }
        throw new LockTimeoutException("someone else holds " + lock + " after " + wait.toMillis() + " ms; retry, or raise waitFor");
    }

    private boolean acquire() throws InterruptedException {
        long timeout = TimeUnit.NANOSECONDS.convert(wait);
        try {
            long start = System.nanoTime();
            boolean isAcquired = lock.tryLock(timeout, TimeUnit.NANOSECONDS);
            if (!isAcquired && !method.skips() && System.nanoTime() - start < timeout / 2) {
                throw new LockTimeoutException("someone else holds " + lock + ", and waiting for it with this thread's other locks "
                        + "could deadlock; retry the whole transaction, or acquire all locks in its first call");
            }
            return isAcquired;
        } catch (InterruptedException e) {
            if (method.declaresInterrupts()) {
                throw e;
            }
            Thread.currentThread().interrupt();
            throw new TenureException("interrupted while waiting for " + lock, e);
        }
    }

    /** The calling thread must have locked the lock. A snapshot from before the lock has no newer entities to reload. */
    <E extends Throwable> @Nullable Object runAndUnlock(boolean followsSnapshot, Body<E> body) throws E {
        Subscription unlock = AnnotatedWork.coverUntil(lock.held(), lock::unlock);
        LockedWork work = new LockedWork(lock.held());
        Subscription release = HAS_TRANSACTIONS ? CallerTransaction.defer(unlock, work, followsSnapshot ? names : List.of()) : unlock;
        // This handle limits interrupts to the work, and reports a loss even if the release comes later.
        try (release; HeldLock held = lock.held().reenter()) {
            work.cover(held, method.interrupts());
            if (!release.equals(unlock) && method.excludesOthers() && !method.isShared()) {
                ReturnedWork.checkIsFinished(lock.held(), method.toString());
            }
            if (HAS_HIBERNATE && method.reloadsEntities() && lock.holdCount() == 1 && !followsSnapshot) {
                LoadedEntities.reload(held, method.toString());
            }
            CurrentLock.enter(held);
            try {
                return work.run(method.interrupts(), body);
            } finally {
                CurrentLock.leave();
            }
        }
    }
}
