package io.tenure.internal.runtime;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static io.tenure.internal.runtime.Clock.SECOND;

import com.google.protobuf.ByteString;
import io.tenure.InvalidArgumentException;
import java.time.Duration;
import org.jspecify.annotations.Nullable;

/** Checks the arguments of the public API, and converts them. */
public final class Arguments {
    /** The server's limit for holders, reasons and secrets. */
    private static final int TEXT_BYTES_MAX = 256;

    private Arguments() {}

    public static void require(boolean condition, String message) {
        if (!condition) {
            throw new InvalidArgumentException(message);
        }
    }

    public static <T> T present(String what, @Nullable T argument) {
        if (argument == null) {
            throw new InvalidArgumentException("the " + what + " must not be null");
        }
        return argument;
    }

    /** Java would encode half a surrogate pair as "?", so that different names would become the same key. */
    public static ByteString text(String what, String text) {
        ByteString bytes = ByteString.copyFromUtf8(present(what, text));
        if (!bytes.toStringUtf8().equals(text)) {
            throw new InvalidArgumentException("the " + what + " is not valid Unicode: it has half a surrogate pair");
        }
        return bytes;
    }

    public static String shortText(String what, String text) {
        require(text(what, text).size() <= TEXT_BYTES_MAX, "the " + what + " must have at most " + TEXT_BYTES_MAX + " bytes");
        return text;
    }

    public static ByteString key(String key) {
        require(!present("key", key).isEmpty(), "the key must not be empty");
        return text("key", key);
    }

    public static ByteString value(byte[] value) {
        return ByteString.copyFrom(present("value", value));
    }

    public static byte[] utf8(String value) {
        return text("value", value).toByteArray();
    }

    public static ByteString lockName(String name) {
        boolean isValid = !present("name", name).isEmpty() && name.indexOf(0) < 0;
        require(isValid, "a name must not be empty or have a zero character; use one like \"locks/orders\"");
        return text("name", name);
    }

    public static ByteString claimValue(String value) {
        require(!present("value", value).startsWith("\0"), "values that begin with a zero character are reserved for shared locks");
        return text("value", value);
    }

    /** Longer times than {@link Clock#FOREVER} count as that. */
    public static long nanos(String what, Duration duration) {
        if (present(what, duration).isNegative()) {
            throw new InvalidArgumentException("the " + what + " must not be negative, but is " + duration);
        }
        return duration.getSeconds() >= Clock.FOREVER / SECOND ? Clock.FOREVER : duration.toNanos();
    }

    public static long positiveNanos(String what, Duration duration) {
        long nanos = nanos(what, duration);
        require(nanos >= MILLISECOND, "the " + what + " must be at least 1 ms, but is " + duration);
        return nanos;
    }

    public static long ttlMillis(Duration ttl) {
        long nanos = nanos("TTL", ttl);
        require(nanos >= 100 * MILLISECOND && nanos < Clock.FOREVER, "the TTL must be between 100 ms and 100 years, but is " + ttl);
        return nanos / MILLISECOND;
    }

    /** Quotes a user's text for a message, so that it cannot forge or flood a line of a log. */
    public static String quote(String text) {
        StringBuilder quoted = new StringBuilder("\"");
        text.codePoints().limit(TEXT_BYTES_MAX).forEach(c -> {
            if (Character.isISOControl(c) || c == '"') {
                quoted.append(String.format("\\x%02x", c));
            } else {
                quoted.appendCodePoint(c);
            }
        });
        return quoted.append(text.codePointCount(0, text.length()) > TEXT_BYTES_MAX ? "...\"" : "\"").toString();
    }

    public static String quote(ByteString text) {
        return quote(text.toStringUtf8());
    }
}
