package io.tenure.spring.cache.encoding;

import io.tenure.cache.CodecException;
import io.tenure.internal.runtime.Arguments;
import java.lang.reflect.Modifier;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.lang.reflect.WildcardType;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.util.ReflectionUtils;

/**
 * The classes that stored data may name: those in the application's packages, those that its cached methods declare, and those that this
 * process has cached itself. No other class is loaded.
 */
final class KnownClasses {
    private final List<String> packages;
    private final @Nullable ClassLoader loader;
    private final Map<String, Class<?>> byName = new ConcurrentHashMap<>();
    private final Set<Class<?>> declared = ConcurrentHashMap.newKeySet();

    KnownClasses(List<String> packages, @Nullable ClassLoader loader) {
        this.packages = Stream.concat(packages.stream(), Stream.of("org.springframework.data.domain")).map(name -> name + ".").toList();
        this.loader = loader;
        Scalars.types().forEach(this::add);
        Stream.of(Object.class, Class.class, boolean.class, char.class, byte.class, short.class, int.class, long.class, float.class,
                double.class).forEach(this::add);
    }

    void add(Class<?> type) {
        byName.put(type.getName(), type);
    }

    /** Adds the classes in a type, in their fields, and in their permitted subclasses. */
    void declare(Type type) {
        if (type instanceof ParameterizedType generic) {
            declare(generic.getRawType());
            Stream.of(generic.getActualTypeArguments()).forEach(this::declare);
        } else if (type instanceof WildcardType wildcard) {
            declare(wildcard.getUpperBounds()[0]);
        } else if (type instanceof Class<?> plain && declared.add(plain)) {
            add(plain);
            if (plain.isArray()) {
                declare(plain.getComponentType());
            } else if (!Shape.isOfJdk(plain)) {
                ReflectionUtils.doWithFields(plain, field -> declare(field.getGenericType()), f -> !Modifier.isStatic(f.getModifiers()));
                Stream.ofNullable(plain.getPermittedSubclasses()).flatMap(Stream::of).forEach(this::declare);
            }
        }
    }

    Class<?> find(String name) throws ClassNotFoundException {
        Class<?> type = byName.get(name);
        if (type != null) {
            return type;
        } else if (LazyAssociations.needsClass(name) || packages.stream().anyMatch(name::startsWith)) {
            return Class.forName(name, false, loader);
        }
        throw new CodecException("this instance has not used the class " + Arguments.quote(name) + " yet", null);
    }
}
