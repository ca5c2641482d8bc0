package io.tenure.spring;

import io.tenure.HeldLock;
import io.tenure.LockTimeoutException;
import io.tenure.Subscription;
import io.tenure.Tenure;
import io.tenure.TenureException;
import io.tenure.ThreadLock;
import io.tenure.internal.locks.AnnotatedWork;
import io.tenure.spring.internal.jpa.LoadedEntities;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.jspecify.annotations.Nullable;
import org.springframework.util.ClassUtils;

/** One call of a method with {@link TenureLock}. It runs the method, and later the task that the method returns, under the lock. */
final class LockedCall {
    private static final boolean HAS_TRANSACTIONS = isPresent(Transactions.REQUIRED_CLASS);
    private static final boolean HAS_JDBC = HAS_TRANSACTIONS && isPresent(Isolation.REQUIRED_CLASS);
    private static final boolean HAS_HIBERNATE =
            isPresent("org.springframework.orm.jpa.EntityManagerHolder") && isPresent("org.hibernate.Session");

    /** Code of the application. */
    interface Work<E extends Throwable> {
        @Nullable Object run() throws E;
    }

    final LockedMethod method;
    final ThreadLock lock;
    private final Duration wait;

    LockedCall(LockedMethod method, Tenure tenure, List<String> names, Duration wait) {
        this.method = method;
        this.wait = wait;
        lock = method.lock(tenure, names);
    }

    static boolean isPresent(String className) {
        return ClassUtils.isPresent(className, LockedCall.class.getClassLoader());
    }

    <E extends Throwable> @Nullable Object acquireAndRun(Work<E> work) throws E, InterruptedException {
        if (acquire()) {
            return runAndUnlock(work);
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

    /** The calling thread must have locked the lock. */
    <E extends Throwable> @Nullable Object runAndUnlock(Work<E> work) throws E {
        Subscription unlock = coverUntilUnlock();
        Subscription release = HAS_TRANSACTIONS && Transactions.unlockAfterCompletion(lock, unlock) ? () -> {} : unlock;
        // This handle limits interrupts to the work, and reports a loss even if the release comes later.
        try (release; HeldLock held = lock.held().reenter()) {
            held.coverWork();
            if (HAS_JDBC && lock.holdCount() == 1 && Isolation.keepsSnapshot()) {
                method.warnOfOldSnapshot();
            }
            if (HAS_HIBERNATE && method.reloadsEntities() && lock.holdCount() == 1) {
                LoadedEntities.reload(held);
            }
            return run(work, held);
        }
    }

    /** Makes a shutdown wait for the unlock, which can follow a commit. Returns the unlock. */
    private Subscription coverUntilUnlock() {
        Subscription cover;
        try {
            cover = lock.held().coverWork(() -> {});
        } catch (RuntimeException e) {
            lock.unlock();
            throw e;
        }
        return () -> {
            try (cover) {
                lock.unlock();
            }
        };
    }

    private <E extends Throwable> @Nullable Object run(Work<E> work, HeldLock held) throws E {
        Subscription interrupts = method.interruptsAtRisk() ? AnnotatedWork.interruptAtRisk(held) : () -> {};
        CurrentLock.enter(method.interruptsOnLoss() ? held.interruptOnLoss() : held);
        try (interrupts) {
            return work.run();
        } catch (Throwable e) {
            if (e instanceof InterruptedException && (method.interruptsOnLoss() || method.interruptsAtRisk())) {
                held.check();
            }
            throw e;
        } finally {
            CurrentLock.leave();
        }
    }
}
