package io.tenure.internal.runtime;

import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.logging.Level;
import java.util.logging.Logger;

/** Writes to {@code java.util.logging} on another thread, because a handler that blocks must not delay renewals. */
public final class Log {
    private static final Logger LOGGER = Logger.getLogger("io.tenure");
    /** A logger that nobody refers to loses its level. */
    private static final Logger LIBRARIES = Logger.getLogger("io.tenure.shaded");
    private static final Logger HARDWARE_ADDRESSES = Logger.getLogger("io.tenure.shaded.io.netty.util.internal.MacAddressUtil");
    /** Further messages are dropped while a handler blocks. */
    private static final int BACKLOG_MAX = 10_000;

    static {
        // Netty warns if the machine has no such address, but uses it only to name connections.
        HARDWARE_ADDRESSES.setFilter(message -> false);
        // With a root logger at DEBUG, gRPC would print passwords and values.
        if (LIBRARIES.getLevel() == null) {
            LIBRARIES.setLevel(Level.WARNING);
        }
    }

    private final ThreadPoolExecutor writer;

    Log(ThreadFactory threads) {
        writer = new ThreadPoolExecutor(
                0, 1, 1, TimeUnit.SECONDS, new LinkedBlockingQueue<>(BACKLOG_MAX), threads, new ThreadPoolExecutor.DiscardPolicy());
    }

    /** Logs what a task throws, on the calling thread. */
    public static void catching(Runnable task) {
        try {
            task.run();
        } catch (Throwable e) {
            LOGGER.log(Level.WARNING, "a callback has failed", e);
        }
    }

    public void info(String message) {
        write(Level.INFO, message);
    }

    public void warn(String message) {
        write(Level.WARNING, message);
    }

    private void write(Level level, String message) {
        if (LOGGER.isLoggable(level)) {
            writer.execute(() -> LOGGER.logp(level, LOGGER.getName(), null, message));
        }
    }

    void stop() {
        writer.shutdown();
    }
}
