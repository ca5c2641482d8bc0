package io.tenure.internal.recipes;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonNull;
import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import com.google.gson.Strictness;
import com.google.gson.stream.JsonReader;
import com.google.gson.stream.JsonToken;
import com.google.protobuf.ByteString;
import io.tenure.InvalidArgumentException;
import io.tenure.internal.runtime.Arguments;
import java.io.IOException;
import java.io.StringReader;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.math.MathContext;
import java.math.RoundingMode;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/** Reads and converts JSON within the limits of the program {@code tenure}. Errors are {@link InvalidArgumentException}s. */
public final class Json {
    public static final int DEPTH_MAX = 127;

    private static final Pattern INTEGER = Pattern.compile("-?[0-9]{1,20}");

    private Json() {}

    public static JsonObject parseObject(ByteString bytes) {
        Arguments.require(bytes.isValidUtf8(), "it is not UTF-8");
        JsonElement value = parse(bytes.toStringUtf8(), DEPTH_MAX, false);
        Arguments.require(value.isJsonObject(), "it is not a JSON object");
        return value.getAsJsonObject();
    }

    /** An exact parse loses no data. It refuses a repeated name, and makes a string of a number that 64 bits cannot hold. */
    public static JsonElement parse(String text, int depthMax, boolean isExact) {
        try (JsonReader reader = new JsonReader(new StringReader(text))) {
            reader.setStrictness(Strictness.STRICT);
            reader.setNestingLimit(depthMax);
            JsonElement value = read(reader, isExact);
            Arguments.require(reader.peek() == JsonToken.END_DOCUMENT, "it has text after the JSON");
            return value;
        } catch (IOException | NumberFormatException e) {
            throw new InvalidArgumentException("it is not JSON with at most " + depthMax + " levels");
        }
    }

    private static JsonElement read(JsonReader reader, boolean isExact) throws IOException {
        switch (reader.peek()) {
            case BEGIN_OBJECT:
                JsonObject object = new JsonObject();
                reader.beginObject();
                while (reader.hasNext()) {
                    String name = unicode(reader.nextName());
                    Arguments.require(!isExact || !object.has(name), "it has a name twice");
                    object.add(name, read(reader, isExact));
                }
                reader.endObject();
                return object;
            case BEGIN_ARRAY:
                JsonArray array = new JsonArray();
                reader.beginArray();
                while (reader.hasNext()) {
                    array.add(read(reader, isExact));
                }
                reader.endArray();
                return array;
            case NUMBER:
                return number(reader.nextString(), isExact);
            case BOOLEAN:
                return new JsonPrimitive(reader.nextBoolean());
            case NULL:
                reader.nextNull();
                return JsonNull.INSTANCE;
            default:
                return new JsonPrimitive(unicode(reader.nextString()));
        }
    }

    /** If a number must stay exact and does not fit, it becomes a string. */
    private static JsonPrimitive number(String text, boolean isExact) {
        if (INTEGER.matcher(text).matches()) {
            BigInteger integer = new BigInteger(text);
            if (integer.bitLength() < Long.SIZE) {
                return new JsonPrimitive(integer.longValue());
            } else if (integer.bitLength() == Long.SIZE && integer.signum() > 0) {
                return new JsonPrimitive(integer);
            }
            return isExact ? new JsonPrimitive(text) : new JsonPrimitive(integer.doubleValue());
        }
        double value = Double.parseDouble(text);
        Arguments.require(Double.isFinite(value), "a number must be finite; store other values as strings");
        return isExact && shortest(value).compareTo(new BigDecimal(text)) != 0 ? new JsonPrimitive(text) : new JsonPrimitive(value);
    }

    /** Before Java 19, {@link Double#toString} can return more digits. */
    public static BigDecimal shortest(double value) {
        BigDecimal exact = new BigDecimal(value);
        for (int digits = 1; ; digits++) {
            BigDecimal rounded = exact.round(new MathContext(digits, RoundingMode.HALF_EVEN));
            if (Double.parseDouble(rounded.toString()) == value) {
                return rounded;
            }
        }
    }

    private static String unicode(String text) {
        Arguments.text("text", text);
        return text;
    }

    public static boolean isString(@Nullable JsonElement value) {
        return value != null && value.isJsonPrimitive() && value.getAsJsonPrimitive().isString();
    }

    /** Returns a string without quotes, and other values as JSON. */
    public static String plain(JsonElement value) {
        return isString(value) ? value.getAsString() : value.toString();
    }

    public static Map<String, JsonElement> fieldsInOrder(JsonObject object) {
        Map<String, JsonElement> fields = new TreeMap<>(Names::compare);
        fields.putAll(object.asMap());
        return fields;
    }

    /** Sorts the names, so that equal values have equal texts. */
    public static String encode(JsonElement value) {
        return sorted(value).toString();
    }

    public static JsonElement sorted(JsonElement value) {
        if (value.isJsonObject()) {
            JsonObject object = new JsonObject();
            fieldsInOrder(value.getAsJsonObject()).forEach((name, field) -> object.add(name, sorted(field)));
            return object;
        } else if (value.isJsonArray()) {
            JsonArray array = new JsonArray();
            value.getAsJsonArray().forEach(element -> array.add(sorted(element)));
            return array;
        }
        return value;
    }

    public static JsonElement fromJava(@Nullable Object value, int depthMax) {
        if (value == null) {
            return JsonNull.INSTANCE;
        } else if (value instanceof CharSequence) {
            return new JsonPrimitive(unicode(value.toString()));
        } else if (value instanceof Boolean) {
            return new JsonPrimitive((Boolean) value);
        } else if (value instanceof Number) {
            JsonPrimitive number = number(value.toString(), value instanceof BigDecimal || value instanceof BigInteger);
            Arguments.require(number.isNumber(), "a number has more digits than 64 bits can hold; store it as a string");
            return number;
        }
        Arguments.require(depthMax > 0, "the value is nested too deeply, or contains itself");
        if (value instanceof Collection) {
            JsonArray array = new JsonArray();
            ((Collection<?>) value).forEach(element -> array.add(fromJava(element, depthMax - 1)));
            return array;
        }
        Arguments.require(value instanceof Map, "use strings, numbers, booleans, collections and maps, not " + value.getClass().getName());
        JsonObject object = new JsonObject();
        ((Map<?, ?>) value).forEach((name, field) -> {
            boolean isValid = name instanceof String && !((String) name).startsWith("$serde_json");
            Arguments.require(isValid, "the keys of maps must be strings, and must not begin with $serde_json");
            object.add(unicode((String) name), fromJava(field, depthMax - 1));
        });
        return object;
    }

    public static Map<String, @Nullable Object> toMap(JsonObject object) {
        Map<String, @Nullable Object> map = new LinkedHashMap<>();
        object.asMap().forEach((name, field) -> map.put(name, toJava(field)));
        return map;
    }

    public static @Nullable Object toJava(JsonElement value) {
        if (value.isJsonNull()) {
            return null;
        } else if (value.isJsonObject()) {
            return toMap(value.getAsJsonObject());
        } else if (value.isJsonArray()) {
            List<@Nullable Object> list = new ArrayList<>();
            value.getAsJsonArray().forEach(element -> list.add(toJava(element)));
            return list;
        } else if (value.getAsJsonPrimitive().isBoolean()) {
            return value.getAsBoolean();
        }
        return isString(value) ? value.getAsString() : value.getAsNumber();
    }
}
