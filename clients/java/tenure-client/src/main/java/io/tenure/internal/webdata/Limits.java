package io.tenure.internal.webdata;

import static io.tenure.internal.runtime.Clock.MILLISECOND;

import io.tenure.InvalidArgumentException;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Clock;
import java.time.Duration;

/** The limits of a web session, which are the same in all languages. */
public final class Limits {
    static final int BYTES_MAX = 64 << 10;
    static final int DEPTH_MAX = 127;
    public static final long MILLIS_MIN = 1000;
    public static final long MILLIS_MAX = Clock.FOREVER / MILLISECOND - 1;

    private Limits() {}

    public static long millis(String what, Duration time) {
        long millis = Arguments.nanos(what, time) / MILLISECOND;
        if (millis < MILLIS_MIN || millis > MILLIS_MAX) {
            throw new InvalidArgumentException("the " + what + " of a web session must be between 1 s and 100 years, but is " + time);
        }
        return millis;
    }

    public static void checkSize(long bytes) {
        if (bytes > BYTES_MAX) {
            throw new InvalidArgumentException(
                    "the web session has at least " + bytes + " bytes, and the limit is " + BYTES_MAX + "; store large data elsewhere");
        }
    }
}
