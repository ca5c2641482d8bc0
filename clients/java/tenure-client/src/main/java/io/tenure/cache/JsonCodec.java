package io.tenure.cache;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonParseException;
import com.google.gson.Strictness;
import com.google.gson.reflect.TypeToken;
import com.google.protobuf.ByteString;
import io.tenure.internal.runtime.Arguments;
import java.lang.reflect.Type;
import java.util.Arrays;
import org.jspecify.annotations.Nullable;

/** Converts one type to JSON and back. Each codec has its own Gson, whose cache would otherwise keep the program's classes loaded. */
final class JsonCodec<V> implements Codec<V> {
    private final Gson gson = JsonNumbers.register(JsonTypes.register(new GsonBuilder()))
            .setStrictness(Strictness.STRICT)
            .enableComplexMapKeySerialization()
            .serializeNulls()
            .disableHtmlEscaping()
            .create();
    private final Type type;

    @SuppressWarnings("CheckReturnValue") // getAdapter only checks the type here.
    JsonCodec(Type base, Type... arguments) {
        Arguments.present("type", base);
        Arrays.stream(Arguments.present("type arguments", arguments)).forEach(argument -> Arguments.present("type argument", argument));
        try {
            type = arguments.length == 0 ? base : TypeToken.getParameterized(base, arguments).getType();
            gson.getAdapter(TypeToken.get(type));
        } catch (IllegalArgumentException | JsonParseException e) {
            throw new CodecException(
                    "cannot store " + base.getTypeName() + " as JSON; " + advice(e, "correct the type, or use Codec.of"), e);
        }
    }

    /** Decodes UTF-8. Java would silently replace invalid bytes. */
    static String text(byte[] bytes) {
        ByteString text = Arguments.value(bytes);
        if (!text.isValidUtf8()) {
            throw new CodecException("the value is not UTF-8; read it with Codec.bytes()", null);
        }
        return text.toStringUtf8();
    }

    @Override
    public byte[] encode(V value) {
        byte[] bytes = write(Arguments.present("value", value));
        String change = Difference.between(value, readBack(bytes));
        if (change != null) {
            throw new CodecException(
                    "JSON changes this " + type.getTypeName() + ": " + change + "; declare the exact types, or use Codec.of", null);
        }
        return bytes;
    }

    private V readBack(byte[] bytes) {
        try {
            return decode(bytes);
        } catch (CodecException e) {
            throw new CodecException("cannot read this " + type.getTypeName()
                    + " back from JSON; replace interfaces, abstract classes and anonymous classes in it, or use Codec.of", e.getCause());
        }
    }

    private byte[] write(V value) {
        try {
            return Arguments.utf8(gson.toJson(value, type));
        } catch (RuntimeException | StackOverflowError e) {
            throw new CodecException(
                    "cannot write this " + type.getTypeName() + " as JSON; " + advice(e, "check it for cycles, NaN and classes"), e);
        }
    }

    @Override
    public V decode(byte[] bytes) {
        V value;
        try {
            value = gson.fromJson(text(bytes), type);
        } catch (RuntimeException e) {
            throw mismatch(e);
        }
        if (value == null) {
            throw mismatch(null);
        }
        return value;
    }

    /** Compares the name of the exception, because Java 8 lacks its class. */
    private static String advice(Throwable error, String otherwise) {
        Throwable cause = error.getCause();
        if (cause != null && cause.getClass().getName().equals("java.lang.reflect.InaccessibleObjectException")) {
            return "add `opens PACKAGE to io.tenure` to module-info.java, or use Codec.of: " + cause.getMessage();
        }
        return otherwise;
    }

    private CodecException mismatch(@Nullable Throwable cause) {
        return new CodecException("the value is not the JSON of a " + type.getTypeName() + "; use the codec that wrote it", cause);
    }
}
