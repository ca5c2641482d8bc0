package io.tenure.internal.cache;

import com.google.protobuf.ByteString;
import io.tenure.KeyValue;
import io.tenure.TenureException;
import io.tenure.cache.Codec;
import io.tenure.cache.CodecException;
import io.tenure.internal.runtime.Arguments;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** Runs a codec for one caller on any thread but the client's event loop, with this caller's class loader. Its errors name the key. */
final class CodecCall<V> {
    private final Codec<V> codec;
    private final @Nullable ClassLoader loader = Thread.currentThread().getContextClassLoader();

    CodecCall(Codec<V> codec) {
        this.codec = codec;
    }

    ByteString encode(String key, V value) {
        Arguments.present("value", value);
        return ByteString.copyFrom(run("encode", key, () -> codec.encode(value)));
    }

    V decode(KeyValue kv) {
        return run("decode", kv.key(), () -> codec.decode(kv.value()));
    }

    private <T> T run(String verb, String key, Supplier<T> conversion) {
        ClassLoader before = Thread.currentThread().getContextClassLoader();
        use(loader);
        try {
            return Arguments.present("result of the codec", conversion.get());
        } catch (RuntimeException e) {
            String why = e instanceof TenureException ? e.getMessage() : Arguments.quote(e.toString()) + "; check that the codec fits it";
            throw new CodecException("cannot " + verb + " the value of " + Arguments.quote(key) + ": " + why, e);
        } finally {
            use(before);
        }
    }

    /** Some threads of the JDK refuse any call of the setter. */
    @SuppressWarnings("ReferenceEquality")
    private static void use(@Nullable ClassLoader wanted) {
        if (Thread.currentThread().getContextClassLoader() != wanted) {
            Thread.currentThread().setContextClassLoader(wanted);
        }
    }
}
