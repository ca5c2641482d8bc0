package io.tenure.spring;

import io.tenure.HeldLock;
import io.tenure.LockLostException;
import io.tenure.Subscription;
import io.tenure.internal.locks.AnnotatedWork;
import io.tenure.internal.locks.LockedWork.Body;
import io.tenure.internal.locks.TaskLock;
import io.tenure.internal.spring.ReturnedWork;
import java.util.Collections;
import java.util.Map;
import java.util.WeakHashMap;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;
import org.jspecify.annotations.Nullable;

/**
 * Extends the lock of one annotated call to the task or future that the method returns.
 *
 * <p>A task may never run, so it usually acquires the lock again. The lock is <i>kept</i> from the method to the task only if something
 * else is sure to release it, such as the end of a web request.
 */
final class DeferredWork {
    private static final boolean HAS_MVC = LockedCall.isPresent("org.springframework.web.servlet.HandlerMapping")
            && LockedCall.isPresent("jakarta.servlet.ServletRequest");
    /** This is well below the default timeouts of the lock and of a web request. */
    private static final int SLOW_TASK_SECONDS = 5;
    /** Tasks that share an exclusive acquisition run one after another. */
    private static final Map<HeldLock, Lock> MUTEXES = Collections.synchronizedMap(new WeakHashMap<>());

    private final LockedCall call;
    private final HeldLock original;
    private final AtomicReference<@Nullable HeldLock> kept = new AtomicReference<>();

    /** The calling thread must hold the lock. */
    DeferredWork(LockedCall call) {
        this.call = call;
        original = call.lock.held();
    }

    /** Returns what the caller gets instead of the method's result. */
    @Nullable Object cover(@Nullable Object result) {
        Object covered = HAS_MVC && result != null ? MvcResults.cover(result, call.method, this) : null;
        if (covered != null) {
            return covered;
        } else if (result instanceof Callable<?> task && call.method.returns(Callable.class)) {
            return wrap(task);
        }
        return ReturnedWork.cover(result, call.method.method, original, call.method.toString());
    }

    /** Keeps the lock after the method has returned, until the task starts or {@link #release} is called. */
    void keep() {
        HeldLock held = AnnotatedWork.handOver(original);
        kept.set(held);
        held.coverWork(() -> {});
    }

    /** Stops keeping the lock. A task that has started has its own handle. */
    void release() {
        HeldLock held = kept.getAndSet(null);
        if (held != null) {
            held.closeAsync();
        }
    }

    /** Returns a task that runs under the lock. */
    Callable<@Nullable Object> wrap(Callable<?> task) {
        return () -> runTask(task::call);
    }

    <E extends Exception> @Nullable Object runTask(Body<E> task) throws E, InterruptedException {
        return runLocked(() -> {
            Subscription scope = TaskLock.enter(call.lock);
            try (scope) {
                return runAndWarnIfSlow(task);
            }
        });
    }

    /** The task may wait for a thread that needs its lock. That thread cannot re-enter, because it looks like any other request. */
    private <E extends Exception> @Nullable Object runAndWarnIfSlow(Body<E> task) throws E {
        CompletableFuture<Void> timer = new CompletableFuture<>();
        timer.completeOnTimeout(null, SLOW_TASK_SECONDS, TimeUnit.SECONDS).thenRun(() -> call.method.warnOfSlowTask(call.lock));
        try {
            return task.run();
        } finally {
            timer.cancel(false);
        }
    }

    private <E extends Exception> @Nullable Object runLocked(Body<E> task) throws E, InterruptedException {
        if (AnnotatedWork.holdsAnyName(call.lock)) {
            release();
            return call.acquireAndRun(false, task);
        }
        HeldLock keptLock = kept.get();
        HeldLock held = keptLock != null ? keptLock.reenter() : reenterIfHeld();
        return held == null ? call.acquireAndRun(false, task) : share(held, task);
    }

    /** An outer method or a transaction can still hold the lock, and wait for the task. */
    private @Nullable HeldLock reenterIfHeld() {
        try {
            return AnnotatedWork.handOver(original);
        } catch (LockLostException e) {
            return null;
        }
    }

    private <E extends Exception> @Nullable Object share(HeldLock held, Body<E> task) throws E {
        Lock mutex = call.method.isShared() ? new ReentrantLock() : MUTEXES.computeIfAbsent(original, unused -> new ReentrantLock());
        mutex.lock();
        try {
            AnnotatedWork.adopt(call.lock, held);
            return call.runAndUnlock(false, () -> {
                release();
                return task.run();
            });
        } finally {
            mutex.unlock();
        }
    }
}
