package io.tenure.driver;

/** {@code CLOCK_BOOTTIME}. Java can read only {@code CLOCK_MONOTONIC}, so the scenarios pass the difference. */
final class BootClock {
    private static final long OFFSET = Long.parseLong(System.getenv().getOrDefault("BOOTTIME_OFFSET_NS", "0"));

    private BootClock() {}

    static long nanos() {
        return System.nanoTime() + OFFSET;
    }
}
