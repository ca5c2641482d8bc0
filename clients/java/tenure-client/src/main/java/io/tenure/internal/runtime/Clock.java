package io.tenure.internal.runtime;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.FileInputStream;
import java.io.IOException;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.LongSupplier;

/**
 * The clock for deadlines. Any thread may read it.
 *
 * <p>{@link System#nanoTime} stops while Linux is suspended, but the wall clock then jumps. So after each jump, this clock asks the kernel
 * how long it has slept. The wall clock itself never moves a deadline.
 */
public final class Clock {
    public static final long MILLISECOND = 1_000_000;
    public static final long SECOND = 1000 * MILLISECOND;
    /** A little over 100 years. Two such times can be added without an overflow. */
    public static final long FOREVER = 36_600L * 24 * 3600 * SECOND;

    private static final long JUMP_MIN = 50 * MILLISECOND;
    private static final Clock SYSTEM = new Clock(System::nanoTime, System::currentTimeMillis, Clock::readUptime);

    private final LongSupplier monotonic;
    private final LongSupplier wallMillis;
    private final LongSupplier uptime;
    private final long origin;
    private final long uptimeAtOrigin;
    private final AtomicLong suspended = new AtomicLong();
    private volatile long wallOffset;

    Clock(LongSupplier monotonic, LongSupplier wallMillis, LongSupplier uptime) {
        this.monotonic = monotonic;
        this.wallMillis = wallMillis;
        this.uptime = uptime;
        origin = monotonic.getAsLong();
        uptimeAtOrigin = uptime.getAsLong();
    }

    /** Returns a positive number of nanoseconds, which never decreases. */
    public static long now() {
        return SYSTEM.read();
    }

    /** Converts a time from the server. */
    public static long fromMillis(long millis) {
        return Math.min(millis, FOREVER / MILLISECOND) * MILLISECOND;
    }

    /** Returns until when a holder may rely on an answer. It allows for a server whose clock runs 1 % faster. */
    public static long deadline(long sent, long remaining) {
        return sent + remaining - remaining / 100 - 5 * MILLISECOND;
    }

    long read() {
        long awake = monotonic.getAsLong() - origin;
        long offset = wallMillis.getAsLong() * MILLISECOND - awake;
        if (Math.abs(offset - wallOffset) > JUMP_MIN && uptimeAtOrigin != 0) {
            // In this order, a pause between the two readings does not count as a suspension.
            long elapsed = uptime.getAsLong() - uptimeAtOrigin;
            awake = monotonic.getAsLong() - origin;
            suspended.accumulateAndGet(elapsed - awake, Math::max);
            wallOffset = offset;
        }
        return 1 + awake + suspended.get();
    }

    /** Returns 0 on other systems than Linux. Unlike a channel, this stream also works on an interrupted thread. */
    private static long readUptime() {
        try (FileInputStream file = new FileInputStream("/proc/uptime")) {
            byte[] line = new byte[64];
            String seconds = new String(line, 0, Math.max(file.read(line), 0), UTF_8).split(" ", 2)[0];
            return (long) (Double.parseDouble(seconds) * SECOND);
        } catch (IOException | NumberFormatException | SecurityException e) {
            return 0;
        }
    }
}
