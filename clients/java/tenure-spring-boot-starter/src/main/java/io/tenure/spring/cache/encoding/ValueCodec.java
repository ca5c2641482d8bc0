package io.tenure.spring.cache.encoding;

import static java.util.Objects.requireNonNull;

import io.tenure.cache.CodecException;
import java.lang.reflect.Method;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.stream.StreamSupport;
import org.jspecify.annotations.Nullable;
import org.springframework.core.ReactiveAdapterRegistry;
import org.springframework.core.ResolvableType;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/**
 * Converts the results of cached methods to bytes and back. It keeps subclasses and cycles, which JSON cannot. Unlike Java's serialization,
 * it needs no {@code Serializable}, and calls no {@code readObject}. All its errors are {@link CodecException}s.
 */
public final class ValueCodec {
    private final KnownClasses classes;
    private final Map<Method, ResolvableType> valueTypes = new ConcurrentHashMap<>();

    /** The packages are those of the application. */
    public ValueCodec(List<String> packages, @Nullable ClassLoader loader) {
        classes = new KnownClasses(packages, loader);
    }

    /** Refuses a value that it cannot read back. */
    public byte[] encode(@Nullable Object value, @Nullable Method method) {
        byte[] bytes = Format.convert(() -> new ValueWriter(classes).write(value));
        decode(bytes, method);
        return bytes;
    }

    /** Refuses a value that the method could not return, because another version of the application has stored it. */
    public Decoded decode(byte[] bytes, @Nullable Method method) {
        return Format.convert(() -> {
            ResolvableType type = method == null ? ResolvableType.NONE : valueTypes.computeIfAbsent(method, this::declare);
            Decoded value = new ValueReader(classes, bytes).read();
            if (!fits(type, value.get(), Collections.newSetFromMap(new IdentityHashMap<>()))) {
                throw new CodecException("it does not come back as a " + type, null);
            }
            return value;
        });
    }

    /** Returns the value itself if it is immutable or cannot be cached. */
    public Object copyIfPossible(Object value) {
        try {
            Decoded copy = decode(Format.convert(() -> new ValueWriter(classes).write(value)), null);
            return copy.isMutable() ? requireNonNull(copy.get()) : value;
        } catch (CodecException e) {
            return value;
        }
    }

    /** Returns the type that Spring caches for a method. */
    private ResolvableType declare(Method method) {
        classes.declare(method.getGenericReturnType());
        ResolvableType type = ResolvableType.forMethodReturnType(method);
        if (type.toClass() == Optional.class || Future.class.isAssignableFrom(type.toClass())) {
            return type.getGeneric(0);
        }
        return ReactiveAdapterRegistry.getSharedInstance().getAdapter(type.toClass()) == null ? type : ResolvableType.NONE;
    }

    /** Follows only type arguments, because the fingerprints of the classes cover all other fields. */
    private static boolean fits(ResolvableType type, @Nullable Object value, Set<Object> seen) {
        if (!ClassUtils.isAssignableValue(type.toClass(), value)) {
            return type.toClass() == void.class;
        } else if (value == null || !type.hasGenerics() || !seen.add(value) || LazyAssociations.isUnloadedCollection(value)) {
            return true;
        } else if (value instanceof Optional<?> optional) {
            return fits(type.getGeneric(0), optional.orElse(null), seen);
        } else if (value instanceof Iterable<?> elements) {
            return allFit(type.as(Iterable.class).getGeneric(0), elements, seen);
        } else if (value instanceof Map<?, ?> map) {
            return allFit(type.asMap().getGeneric(0), map.keySet(), seen) && allFit(type.asMap().getGeneric(1), map.values(), seen);
        }
        return value.getClass() != type.toClass() || Shape.isOfJdk(value.getClass()) || Shape.of(value.getClass()).fields().stream()
                .allMatch(field -> fits(ResolvableType.forField(field, type), ReflectionUtils.getField(field, value), seen));
    }

    private static boolean allFit(ResolvableType type, Iterable<?> elements, Set<Object> seen) {
        return StreamSupport.stream(elements.spliterator(), false).allMatch(element -> fits(type, element, seen));
    }
}
