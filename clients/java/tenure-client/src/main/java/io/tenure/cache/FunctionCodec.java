package io.tenure.cache;

import io.tenure.internal.runtime.Arguments;
import java.io.IOException;

/** A codec that consists of two functions. */
final class FunctionCodec<V> implements Codec<V> {
    private final Conversion<V, byte[]> encoder;
    private final Conversion<byte[], V> decoder;

    FunctionCodec(Conversion<V, byte[]> encoder, Conversion<byte[], V> decoder) {
        this.encoder = encoder;
        this.decoder = decoder;
    }

    @Override
    public byte[] encode(V value) {
        return convert(encoder, value);
    }

    @Override
    public V decode(byte[] bytes) {
        return convert(decoder, bytes);
    }

    private static <A, B> B convert(Conversion<A, B> conversion, A input) {
        try {
            return conversion.apply(Arguments.present("value", input));
        } catch (IOException e) {
            throw new CodecException("the codec has failed with " + Arguments.quote(e.toString()) + "; check that it fits the value", e);
        }
    }
}
