package io.tenure.internal.webdata;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonParseException;
import com.google.gson.Strictness;
import com.google.protobuf.ByteString;
import io.tenure.InvalidArgumentException;
import io.tenure.internal.runtime.Arguments;
import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.jspecify.annotations.Nullable;

/** The data of web sessions as maps, lists and scalars. It accepts only values that the other languages can read. */
public final class Json {
    private static final Gson GSON = new GsonBuilder().setStrictness(Strictness.STRICT).serializeNulls().disableHtmlEscaping()
            .setObjectToNumberStrategy(reader -> parseNumber(reader.nextString())).create();
    /** The data is a field of the session's object. */
    private static final int DATA_DEPTH = 2;

    /** A lower bound for the size of what was copied so far. It stops the copy of huge data early. */
    private long byteCount;

    private Json() {}

    /** Returns null if the text is not JSON. */
    public static @Nullable Object parse(String text) {
        try {
            return GSON.fromJson(text, Object.class);
        } catch (JsonParseException | NumberFormatException e) {
            return null;
        }
    }

    private static Number parseNumber(String text) {
        BigDecimal number = new BigDecimal(text);
        if (number.scale() == 0 && number.unscaledValue().bitLength() < Long.SIZE) {
            return number.longValue();
        } else if (number.signum() == 0 && text.startsWith("-")) {
            // BigDecimal has no negative zero.
            return -0.0;
        }
        return number;
    }

    public static ByteString print(Map<String, ?> object) {
        return ByteString.copyFromUtf8(GSON.toJson(object));
    }

    /** Applies a merge patch (RFC 7396), and changes neither argument. */
    public static Map<String, @Nullable Object> merge(@Nullable Object target, Map<?, ?> patch) {
        Map<String, @Nullable Object> merged = new LinkedHashMap<>();
        if (target instanceof Map) {
            ((Map<?, ?>) target).forEach((name, value) -> merged.put((String) name, value));
        }
        patch.forEach((key, value) -> {
            String name = (String) key;
            if (value == null) {
                merged.remove(name);
            } else {
                merged.put(name, value instanceof Map ? merge(merged.get(name), (Map<?, ?>) value) : value);
            }
        });
        return merged;
    }

    /** Checks data, and returns an immutable copy that equals what a read would return. */
    public static Map<String, @Nullable Object> copy(Map<?, ?> data) {
        return new Json().copyMap(data, DATA_DEPTH);
    }

    private Map<String, @Nullable Object> copyMap(Map<?, ?> map, int depth) {
        checkDepth(depth);
        Map<String, @Nullable Object> copy = new LinkedHashMap<>();
        map.forEach((name, value) -> {
            Arguments.require(name instanceof String, "the keys in the data of a web session must be strings");
            copy.put(checkText((String) name), copyValue(value, depth + 1));
        });
        return Collections.unmodifiableMap(copy);
    }

    private @Nullable Object copyValue(@Nullable Object value, int depth) {
        count(1);
        if (value == null || value instanceof Boolean) {
            return value;
        } else if (value instanceof String) {
            return checkText((String) value);
        } else if (value instanceof Number) {
            return copyNumber((Number) value);
        } else if (value instanceof Map) {
            return copyMap((Map<?, ?>) value, depth);
        } else if (value instanceof Collection) {
            checkDepth(depth);
            List<@Nullable Object> copy = new ArrayList<>();
            ((Collection<?>) value).forEach(element -> copy.add(copyValue(element, depth + 1)));
            return Collections.unmodifiableList(copy);
        }
        throw new InvalidArgumentException("a web session cannot store a " + value.getClass().getTypeName()
                + "; convert it to strings, numbers, booleans, lists and maps");
    }

    private static Object copyNumber(Number number) {
        if (number instanceof Long || number instanceof Integer) {
            return number.longValue();
        }
        Object copy = Double.isFinite(number.doubleValue()) ? parse(number.toString()) : null;
        if (!(copy instanceof Number)) {
            throw new InvalidArgumentException("a number in a web session is not finite, or is too long; store it as a string");
        }
        return copy;
    }

    private String checkText(String text) {
        count(text.length());
        Arguments.text("data of the web session", text);
        return text;
    }

    private void count(int bytes) {
        byteCount += bytes;
        Limits.checkSize(byteCount);
    }

    private static void checkDepth(int depth) {
        Arguments.require(depth <= Limits.DEPTH_MAX, "a web session has at most " + Limits.DEPTH_MAX + " levels; check it for cycles");
    }
}
