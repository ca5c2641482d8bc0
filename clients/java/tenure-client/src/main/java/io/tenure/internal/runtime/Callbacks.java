package io.tenure.internal.runtime;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Runs the code of the program. It has one thread, and adds more while tasks have to wait. So a burst needs few threads, and a callback
 * that blocks does not stop the others. Any thread may use it.
 */
final class Callbacks implements Executor {
    private static final int THREADS_MAX = 256;
    private static final long WAIT_MAX = 50 * MILLISECOND;
    private static final long CHECK_INTERVAL = 10 * MILLISECOND;

    /** Its queue has at most one task for each call, listener and watch of the program. */
    private final ThreadPoolExecutor pool;
    private final RepairingEventLoop timers;
    private final AtomicBoolean isChecking = new AtomicBoolean();

    @SuppressWarnings("ErroneousThreadPoolConstructorChecker") // The core size grows while callbacks block.
    Callbacks(ThreadFactory threads, RepairingEventLoop timers) {
        this.timers = timers;
        pool = new ThreadPoolExecutor(1, THREADS_MAX, 2, TimeUnit.SECONDS, new LinkedBlockingQueue<>(), threads, (task, p) -> task.run());
        pool.allowCoreThreadTimeOut(true);
        timers.onRepair(this::check);
    }

    /** After the client is closed, the task runs on the calling thread. */
    @Override
    public void execute(Runnable task) {
        Task queued = new Task(task);
        try {
            pool.execute(queued);
        } catch (OutOfMemoryError e) {
            // No thread could start. A later check tries again.
            pool.getQueue().add(queued);
        }
        checkLater();
    }

    private void checkLater() {
        if (isChecking.compareAndSet(false, true)) {
            try {
                timers.schedule(() -> timers.runGuarded(this::check), CHECK_INTERVAL, NANOSECONDS);
            } catch (RejectedExecutionException e) {
                // The client is closed, and has started threads for the last tasks.
            }
        }
    }

    private void check() {
        isChecking.set(false);
        Task oldest = (Task) pool.getQueue().peek();
        if (oldest == null) {
            pool.setCorePoolSize(1);
            return;
        }
        if (Clock.now() - oldest.queuedAt > WAIT_MAX) {
            grow(1);
        }
        checkLater();
    }

    private void grow(int threadCount) {
        try {
            pool.setCorePoolSize(Math.max(1, Math.min(pool.getPoolSize() + threadCount, THREADS_MAX)));
            if (threadCount > 0) {
                // This replaces a thread that has died.
                pool.prestartCoreThread();
            }
        } catch (OutOfMemoryError e) {
            // The next check tries again.
        }
    }

    /** The last tasks still run, even if a callback blocks or is closing the client. */
    void stop() {
        grow(Math.min(pool.getQueue().size(), 8));
        pool.shutdown();
    }

    private static final class Task implements Runnable {
        final Runnable callback;
        final long queuedAt = Clock.now();
        /** A task can be queued twice if memory runs out. */
        final AtomicBoolean hasStarted = new AtomicBoolean();

        Task(Runnable callback) {
            this.callback = callback;
        }

        @Override
        public void run() {
            if (!hasStarted.getAndSet(true)) {
                Log.catching(callback);
            }
        }
    }
}
