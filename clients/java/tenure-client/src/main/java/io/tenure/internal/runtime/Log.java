package io.tenure.internal.runtime;

import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.logging.Level;
import java.util.logging.Logger;
import org.jspecify.annotations.Nullable;

/** Writes to {@code java.util.logging} on another thread, because a handler that blocks must not delay renewals. */
public final class Log {
    private static final Logger LOGGER = Logger.getLogger("io.tenure");
    /** A logger that nobody refers to loses its level. */
    private static final Logger LIBRARIES = Logger.getLogger("io.tenure.shaded");
    private static final Logger HARDWARE_ADDRESSES = Logger.getLogger("io.tenure.shaded.io.netty.util.internal.MacAddressUtil");
    /** Further messages are dropped while a handler blocks. */
    private static final int BACKLOG_MAX = 10_000;
    private static final int MESSAGE_ROOM_BYTES = 128 << 10;
    /** A handler that blocks must not delay the program for long. The first message of a busy JVM can need much of this time. */
    private static final long FLUSH_WAIT_MAX = 500 * Clock.MILLISECOND;

    static {
        // Netty warns if the machine has no such address, but uses it only to name connections.
        HARDWARE_ADDRESSES.setFilter(message -> false);
        // With a root logger at DEBUG, gRPC would print passwords and values.
        if (LIBRARIES.getLevel() == null) {
            LIBRARIES.setLevel(Level.WARNING);
        }
    }

    private final ThreadPoolExecutor writer;
    /** Opens when the latest message is written. */
    private volatile CountDownLatch latest = new CountDownLatch(0);

    Log(ThreadFactory threads) {
        writer = new ThreadPoolExecutor(
                0, 1, 1, TimeUnit.SECONDS, new LinkedBlockingQueue<>(BACKLOG_MAX), threads, new ThreadPoolExecutor.DiscardPolicy());
    }

    /** Logs what a task throws, on the calling thread. */
    public static void catching(Runnable task) {
        try {
            task.run();
        } catch (Throwable e) {
            failure(e);
        }
    }

    /** Reports the error of a task. It never throws. */
    static void failure(Throwable error) {
        try {
            RepairingEventLoop.noteErrorOfThread(error);
            // In a full heap, the first message could break the classes of the logger for the rest of the process.
            byte[] unused = new byte[MESSAGE_ROOM_BYTES];
            LOGGER.log(Level.WARNING, "a callback has failed", error);
        } catch (Throwable e) {
            // The heap is full or a handler is broken, so nothing can report this.
        }
    }

    public void info(String message) {
        write(Level.INFO, message, null);
    }

    public void warn(String message) {
        warn(message, null);
    }

    public void warn(String message, @Nullable Throwable cause) {
        write(Level.WARNING, message, cause);
    }

    private void write(Level level, String message, @Nullable Throwable cause) {
        try {
            if (LOGGER.isLoggable(level)) {
                CountDownLatch written = new CountDownLatch(1);
                writer.execute(() -> {
                    try {
                        publish(level, message, cause);
                    } finally {
                        written.countDown();
                    }
                });
                latest = written;
            }
        } catch (OutOfMemoryError e) {
            // The message is less important than the rest of the caller's task.
        }
    }

    private static void publish(Level level, String message, @Nullable Throwable cause) {
        LOGGER.logp(level, LOGGER.getName(), null, message, cause);
        // java.util.logging removes all handlers in its own shutdown hook, while the program's hook may still close the client.
        boolean lacksHandlers = LOGGER.getHandlers().length == 0 && Logger.getLogger("").getHandlers().length == 0;
        if (level.equals(Level.WARNING) && lacksHandlers && isShuttingDown()) {
            System.err.println("WARNING " + LOGGER.getName() + ": " + message + (cause == null ? "" : ": " + cause));
        }
    }

    private static boolean isShuttingDown() {
        try {
            Runtime.getRuntime().removeShutdownHook(Thread.currentThread());
            return false;
        } catch (IllegalStateException e) {
            return true;
        }
    }

    /** Waits until the messages so far are written, but only until shortly after {@code since}. The loop must not call it. */
    public void flush(long since) {
        boolean wasInterrupted = Thread.interrupted();
        try {
            boolean unused = latest.await(since + FLUSH_WAIT_MAX - Clock.now(), TimeUnit.NANOSECONDS);
        } catch (InterruptedException e) {
            wasInterrupted = true;
        } catch (OutOfMemoryError e) {
            // The messages are less important than the rest of the caller's task.
        }
        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
    }

    void stop() {
        writer.shutdown();
    }
}
