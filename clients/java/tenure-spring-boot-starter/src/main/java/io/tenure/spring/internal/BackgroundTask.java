package io.tenure.spring.internal;

import io.tenure.ClosedException;
import io.tenure.Subscription;
import io.tenure.internal.runtime.Futures;
import java.util.concurrent.ExecutionException;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/** A thread that follows something in the cluster. After an error, it starts its work again, until it or the client is closed. */
public final class BackgroundTask implements Subscription {
    /** Work that runs until it is interrupted or fails. */
    public interface Work {
        void run() throws InterruptedException, ExecutionException;
    }

    private static final Log LOG = LogFactory.getLog(BackgroundTask.class);
    private static final long RETRY_PAUSE_MILLIS = 1000;
    /** The work may be running a listener of the application that waits for the shutdown. */
    private static final long CLOSE_TIMEOUT_MILLIS = 5000;

    private final Thread thread;
    private volatile boolean isClosed;

    /** The purpose follows the word "cannot" in warnings. */
    public BackgroundTask(String threadName, String purpose, Work work) {
        thread = new Thread(() -> repeat(purpose, work), threadName);
        thread.setDaemon(true);
        thread.start();
    }

    private void repeat(String purpose, Work work) {
        Class<?> lastProblem = null;
        try {
            while (!isClosed) {
                try {
                    work.run();
                } catch (ClosedException e) {
                    return;
                } catch (ExecutionException | RuntimeException | Error e) {
                    RuntimeException problem = Futures.unwrap(e);
                    if (!isClosed && problem.getClass() != lastProblem) {
                        LOG.warn("cannot " + purpose + ", and will keep trying: " + problem.getMessage());
                    }
                    lastProblem = problem.getClass();
                }
                Thread.sleep(RETRY_PAUSE_MILLIS);
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }

    /** If the work itself calls this, it must then return. */
    @Override
    public void close() {
        isClosed = true;
        if (!thread.equals(Thread.currentThread())) {
            thread.interrupt();
            try {
                thread.join(CLOSE_TIMEOUT_MILLIS);
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
            }
        }
    }
}
