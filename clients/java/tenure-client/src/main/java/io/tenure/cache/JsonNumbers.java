package io.tenure.cache;

import com.google.gson.GsonBuilder;
import com.google.gson.JsonParseException;
import com.google.gson.TypeAdapter;
import com.google.gson.stream.JsonReader;
import com.google.gson.stream.JsonWriter;
import java.io.IOException;
import java.math.BigDecimal;
import java.math.MathContext;
import java.math.RoundingMode;
import java.util.function.Function;

/** Makes {@link JsonCodec} refuse a stored number that an integer type or {@code Object} cannot hold. Gson would wrap or round it. */
final class JsonNumbers {
    /** The time to parse a number grows with the square of its length. */
    private static final int LENGTH_MAX = 2000;

    private JsonNumbers() {}

    static GsonBuilder register(GsonBuilder gson) {
        integer(gson, byte.class, Byte.class, BigDecimal::byteValueExact);
        integer(gson, short.class, Short.class, BigDecimal::shortValueExact);
        integer(gson, int.class, Integer.class, BigDecimal::intValueExact);
        integer(gson, long.class, Long.class, BigDecimal::longValueExact);
        return gson.setObjectToNumberStrategy(in -> longOrDouble(in.nextString()));
    }

    private static <T extends Number> void integer(GsonBuilder gson, Class<T> primitive, Class<T> boxed, Function<BigDecimal, T> convert) {
        TypeAdapter<T> adapter = new TypeAdapter<T>() {
            @Override
            public void write(JsonWriter out, T value) throws IOException {
                out.value(value.longValue());
            }

            @Override
            public T read(JsonReader in) throws IOException {
                return convert.apply(parse(in.nextString()));
            }
        }.nullSafe();
        gson.registerTypeAdapter(primitive, adapter).registerTypeAdapter(boxed, adapter);
    }

    private static Number longOrDouble(String text) {
        BigDecimal number = parse(text);
        boolean isInteger = text.chars().noneMatch(c -> c == '.' || c == 'e' || c == 'E');
        if (isInteger && number.toBigInteger().bitLength() < Long.SIZE) {
            return number.longValue();
        }
        double value = Double.parseDouble(text);
        if (!Double.isFinite(value) || !hasDigits(value, number)) {
            throw new JsonParseException("a number fits neither a Long nor a Double; declare it as BigDecimal");
        }
        return value;
    }

    /** Other writers may print more digits of a double than Java does. */
    private static boolean hasDigits(double value, BigDecimal number) {
        MathContext digits = new MathContext(number.stripTrailingZeros().precision(), RoundingMode.HALF_EVEN);
        return BigDecimal.valueOf(value).compareTo(number) == 0 || new BigDecimal(value).round(digits).compareTo(number) == 0;
    }

    private static BigDecimal parse(String text) {
        if (text.length() > LENGTH_MAX) {
            throw new JsonParseException("a number has more than " + LENGTH_MAX + " characters");
        }
        return new BigDecimal(text);
    }
}
