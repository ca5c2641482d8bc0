package io.tenure.spring.cache.encoding;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;

import io.tenure.cache.CodecException;
import io.tenure.internal.runtime.Arguments;
import java.lang.reflect.Array;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.net.InetAddress;
import java.net.URL;
import java.security.MessageDigest;
import java.util.Collection;
import java.util.Date;
import java.util.HexFormat;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.TimeZone;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.cache.interceptor.SimpleKey;
import org.springframework.util.ReflectionUtils;

/** Converts the keys of Spring's caches to text. Equal keys have the same text in all JVMs, and keys with other content never do. */
public final class Keys {
    /** Longer texts are replaced with their SHA-256. */
    private static final int LENGTH_MAX = 200;
    private static final Field PARAMETERS =
            Shape.of(SimpleKey.class).fields().stream().filter(field -> field.getType() == Object[].class).findFirst().orElseThrow();

    private Keys() {}

    /** Returns a text such as {@code Long'17'} or {@code (String'tea',null)}. */
    public static String encode(Object key) {
        Arguments.present("key", key);
        try {
            return Format.convert(() -> {
                String text = print(key, 0);
                return text.length() <= LENGTH_MAX ? text
                        : "#" + HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(text.getBytes(UTF_8)));
            });
        } catch (CodecException e) {
            throw new CodecException("cannot use a " + key.getClass().getName() + " as a key: " + e.getMessage()
                    + ". Choose a key in the annotation, such as key = \"#order.id\"", e);
        }
    }

    /** Returns an equal key that the program cannot change, or null if there is none. */
    public static @Nullable Object copy(Object key) {
        if (Scalars.contains(Scalars.typeOf(key)) && !(key instanceof Date)) {
            return key;
        }
        try {
            // The classes of keys must not become known for stored values.
            KnownClasses classes = new KnownClasses(List.of(), null);
            return Format.convert(() -> Optional.ofNullable(new ValueReader(classes, new ValueWriter(classes).write(key)).read().get())
                    .filter(copy -> copy.equals(key) && copy.hashCode() == key.hashCode())).orElse(null);
        } catch (CodecException e) {
            return null;
        }
    }

    private static String print(@Nullable Object key, int depth) {
        Format.checkDepth(depth);
        if (key == null) {
            return "null";
        }
        Class<?> type = Scalars.typeOf(key);
        if (key instanceof Locale locale && !Locale.forLanguageTag(locale.toLanguageTag()).equals(locale)) {
            return join("locale", Stream.of(locale.getLanguage(), locale.getCountry(), locale.getVariant(), locale.toLanguageTag())
                    .map(Keys::quote));
        } else if (key instanceof InetAddress address) {
            // Its equals ignores the host name.
            return "address'" + HexFormat.of().formatHex(address.getAddress()) + "'";
        } else if (key instanceof URL url) {
            return "url" + quote(url.toExternalForm());
        } else if (key instanceof TimeZone zone && TimeZone.getTimeZone(zone.getID()).equals(zone)) {
            return "zone" + quote(zone.getID());
        } else if (Scalars.contains(type)) {
            return (type.getPackageName().equals("java.lang") ? type.getSimpleName() : type.getName()) + quote(Scalars.print(key));
        } else if (key instanceof Class<?> || key instanceof Method) {
            return quote(key.toString());
        } else if (key instanceof byte[] bytes) {
            return "byte[]'" + HexFormat.of().formatHex(bytes) + "'";
        } else if (key instanceof SimpleKey) {
            return join("", printAll(requireNonNull(ReflectionUtils.getField(PARAMETERS, key)), depth));
        } else if (key instanceof Optional<?> optional) {
            return join("optional", Stream.of(print(optional.orElse(null), depth + 1)));
        } else if (key instanceof Map<?, ?> map) {
            return join("map", map.entrySet().stream()
                    .map(entry -> print(entry.getKey(), depth + 1) + "=" + print(entry.getValue(), depth + 1)).sorted());
        } else if (key instanceof Set) {
            return join("set", printAll(key, depth).sorted());
        } else if (key instanceof Collection || type.isArray()) {
            return join(type.isArray() ? type.getTypeName() : "list", printAll(key, depth));
        }
        return printFields(withoutIgnoredFields(LazyAssociations.load(key)), depth);
    }

    /** Omits fields with default values, so that a new field does not change the keys in a rolling deploy. */
    private static String printFields(Object key, int depth) {
        Format.check(key.getClass() != Object.class, "a plain Object has no content");
        return join(key.getClass().getName(), Shape.of(key.getClass()).fields().stream()
                .filter(field -> !Objects.equals(defaultOf(field), ReflectionUtils.getField(field, key)))
                .map(field -> nameOf(field, key) + "=" + print(ReflectionUtils.getField(field, key), depth + 1)));
    }

    /** A class and its superclass can have fields of the same name. */
    private static String nameOf(Field field, Object key) {
        return (field.getDeclaringClass() == key.getClass() ? "" : field.getDeclaringClass().getName() + ".") + field.getName();
    }

    /** Returns a copy without the fields that {@code equals} ignores. Otherwise, an eviction with a changed entity would miss its entry. */
    private static Object withoutIgnoredFields(Object key) {
        if (key instanceof Record) {
            return key;
        }
        List<Field> fields = Shape.of(key.getClass()).fields();
        Object copy = Shape.allocator(key.getClass()).newInstance();
        ReflectionUtils.shallowCopyFieldState(key, copy);
        for (Field field : fields) {
            ReflectionUtils.setField(field, copy, defaultOf(field));
            if (!isEqual(key, copy)) {
                ReflectionUtils.setField(field, copy, ReflectionUtils.getField(field, key));
            }
        }
        return copy;
    }

    private static boolean isEqual(Object key, Object incomplete) {
        try {
            return key.equals(incomplete);
        } catch (RuntimeException e) {
            return false;
        }
    }

    private static @Nullable Object defaultOf(Field field) {
        return Array.get(Array.newInstance(field.getType(), 1), 0);
    }

    private static Stream<String> printAll(Object container, int depth) {
        return Container.elements(container).stream().map(element -> print(element, depth + 1));
    }

    private static String join(String kind, Stream<String> parts) {
        return parts.collect(Collectors.joining(",", kind + "(", ")"));
    }

    private static String quote(String text) {
        StringBuilder quoted = new StringBuilder("'");
        for (int i = 0; i < text.length(); i++) {
            char c = text.charAt(i);
            if (c == '\'' || c == '%' || Character.isISOControl(c) || Character.isSurrogate(c)) {
                quoted.append('%').append(HexFormat.of().toHexDigits(c));
            } else {
                quoted.append(c);
            }
        }
        return quoted.append('\'').toString();
    }
}
