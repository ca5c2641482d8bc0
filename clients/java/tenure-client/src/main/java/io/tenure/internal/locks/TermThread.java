package io.tenure.internal.locks;

import static java.util.Objects.requireNonNull;

import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;

/**
 * Runs one term of a leader on its own thread. A thread has only one interrupt flag. On the caller's thread, an interrupt that reports a
 * loss could hide one that stops the program.
 */
final class TermThread {
    private TermThread() {}

    /** Passes interrupts on to the term, and always waits until it has ended. */
    static boolean run(Callable<Boolean> term) throws InterruptedException {
        FutureTask<Boolean> task = new FutureTask<>(term);
        Thread thread = new Thread(task, Thread.currentThread().getName() + "-leader");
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
