package io.tenure.cache;

import io.tenure.internal.runtime.Arguments;
import java.io.IOException;
import java.lang.reflect.Type;

/**
 * Converts the values of a map to bytes and back. It must be thread-safe. A map calls it with the context class loader of its own caller,
 * and reports its exceptions as {@link CodecException}. With the codecs of this library, stored data never selects a class.
 *
 * @param <V> the type of the values
 */
public interface Codec<V> {
    /** Returns the bytes to store. */
    byte[] encode(V value);

    /** Returns the value of stored bytes, never null. */
    V decode(byte[] bytes);

    /** Stores text as UTF-8, and refuses to decode anything else. */
    static Codec<String> text() {
        return of(Arguments::utf8, JsonCodec::text);
    }

    /** Stores bytes unchanged. */
    static Codec<byte[]> bytes() {
        return of(value -> value, bytes -> bytes);
    }

    /**
     * Stores the fields of a class or record as JSON, and refuses a value that would come back changed. Examples are a subclass of the
     * declared class, and an {@code Integer} in a field of the type {@code Object}. A collection keeps its elements and their order, but
     * can come back as another implementation of its declared type.
     *
     * <p>Types of {@code java.time} and dates become ISO 8601, and byte arrays become Base64. It ignores transient fields, unknown fields
     * and all annotations. For those, pass your own JSON library to {@link #of}.
     *
     * <p>It refuses to read a number that does not fit the declared integer type. If the declared type is {@code Object}, the number must
     * fit a {@code Long} or a {@code Double}. In both cases, it may have at most 2,000 characters.
     */
    static <V> Codec<V> exact(Class<V> type) {
        return new JsonCodec<>(type);
    }

    /**
     * Like {@link #exact(Class)}, for a generic type. Pass a complete type, or a class and its type arguments:
     * {@code Codec<List<Cart>> codec = Codec.exact(List.class, Cart.class)}.
     */
    static <V> Codec<V> exact(Type type, Type... arguments) {
        return new JsonCodec<>(type, arguments);
    }

    /** Another name for {@link #exact(Class)}. */
    static <V> Codec<V> json(Class<V> type) {
        return exact(type);
    }

    /** Another name for {@link #exact(Type, Type...)}. */
    static <V> Codec<V> json(Type type, Type... arguments) {
        return exact(type, arguments);
    }

    /** Makes a codec of two functions, such as {@code Codec.of(Cart::toByteArray, Cart::parseFrom)}. */
    static <V> Codec<V> of(Conversion<V, byte[]> encoder, Conversion<byte[], V> decoder) {
        return new FunctionCodec<>(Arguments.present("encoder", encoder), Arguments.present("decoder", decoder));
    }

    /**
     * A function that may throw {@link IOException}, as most serializers do.
     *
     * @param <A> the type of the input
     * @param <B> the type of the result
     */
    @FunctionalInterface
    interface Conversion<A, B> {
        /** Returns the converted input, never null. */
        B apply(A input) throws IOException;
    }
}
