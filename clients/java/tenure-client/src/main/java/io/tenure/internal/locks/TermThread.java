package io.tenure.internal.locks;

import static java.util.Objects.requireNonNull;

import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;

/**
 * Runs one term of a leader on its own thread. A thread has only one interrupt flag. On the caller's thread, an interrupt that reports a
 * loss could hide one that stops the program.
 */
final class TermThread extends Thread {
    private final LeadershipHandle leadership;

    private TermThread(LeadershipHandle leadership, Runnable term) {
        super(term, Thread.currentThread().getName() + "-leader");
        this.leadership = leadership;
    }

    /** Call this before a wait without a timeout. The work of a leader would wait for its own lock forever. */
    static void refuseOwnLock(Sessions sessions, LockSpec spec) {
        if (Thread.currentThread() instanceof TermThread) {
            LeadershipHandle own = ((TermThread) Thread.currentThread()).leadership;
            if (own.loop.equals(sessions.core.loop) && own.isHeld() && spec.names.contains(own.acquisition.spec.name())) {
                throw new IllegalMonitorStateException(
                        "this thread leads with " + own + ", and would wait for itself; use the leadership, or its reenter()");
            }
        }
    }

    /** Passes interrupts on to the term, and always waits until it has ended. */
    static boolean run(LeadershipHandle leadership, Callable<Boolean> term) throws InterruptedException {
        FutureTask<Boolean> task = new FutureTask<>(term);
        Thread thread = new TermThread(leadership, task);
        thread.setDaemon(true);
        thread.start();
        boolean wasInterrupted = false;
        while (thread.isAlive()) {
            try {
                thread.join();
            } catch (InterruptedException e) {
                wasInterrupted = true;
                thread.interrupt();
            }
        }
        try {
            boolean result = task.get();
            if (wasInterrupted) {
                throw new InterruptedException();
            }
            return result;
        } catch (ExecutionException e) {
            if (wasInterrupted && !(e.getCause() instanceof InterruptedException)) {
                Thread.currentThread().interrupt();
            }
            throw TermThread.<RuntimeException>rethrow(requireNonNull(e.getCause()));
        }
    }

    /** Work in Kotlin can throw any exception. */
    @SuppressWarnings("unchecked")
    private static <T extends Throwable> RuntimeException rethrow(Throwable error) throws T {
        throw (T) error;
    }
}
