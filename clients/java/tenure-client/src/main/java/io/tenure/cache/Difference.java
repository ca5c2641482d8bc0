package io.tenure.cache;

import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.net.URL;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Hashtable;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.SortedMap;
import java.util.SortedSet;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/** Compares a value with what {@link JsonCodec} has read back. It compares fields, because {@code equals} may be missing or skip some. */
final class Difference {
    private Difference() {}

    /** Describes the first difference, or returns null. The text has names of fields and classes, but no data. */
    static @Nullable String between(String path, @Nullable Object put, @Nullable Object read) {
        if (put == null || read == null) {
            return put == null && read == null ? null : otherClass(path, put, read);
        } else if (put instanceof Map.Entry && read instanceof Map.Entry && path.endsWith("{}")) {
            String key = between(path + ".key", ((Map.Entry<?, ?>) put).getKey(), ((Map.Entry<?, ?>) read).getKey());
            return key != null ? key : between(path + ".value", ((Map.Entry<?, ?>) put).getValue(), ((Map.Entry<?, ?>) read).getValue());
        } else if (put instanceof Map || put instanceof Collection) {
            return ofContainers(path, put, read);
        } else if (put.getClass() != read.getClass()) {
            return otherClass(path, put, read);
        } else if (put instanceof Optional) {
            return between(path, ((Optional<?>) put).orElse(null), ((Optional<?>) read).orElse(null));
        } else if (put instanceof Object[]) {
            return inOrder(path + "[]", Arrays.asList((Object[]) put), Arrays.asList((Object[]) read));
        } else if (put instanceof Enum || isOfJdk(put.getClass())) {
            return isSame(put, read) ? null : path + " comes back with another value";
        }
        return ofFields(path, put, read);
    }

    private static boolean isSame(Object put, Object read) {
        // URL.equals asks the DNS, and the others compare identities.
        boolean lacksEquals = put instanceof URL || put instanceof Appendable || put.getClass().getName().contains(".atomic.");
        return lacksEquals ? put.toString().equals(read.toString()) : Objects.deepEquals(put, read);
    }

    private static @Nullable String ofContainers(String path, Object put, Object read) {
        boolean isExtended = extendsJdkContainer(put.getClass());
        if (kind(put) != kind(read) || (isExtended && put.getClass() != read.getClass())) {
            return otherClass(path, put, read);
        } else if (!Objects.equals(comparator(put), comparator(read))) {
            return path + " loses its comparator";
        }
        String inner = path + (put instanceof Map ? "{}" : "[]");
        String change = isHashed(read) ? inAnyOrder(inner, put, read) : inOrder(inner, elements(put), elements(read));
        return change == null && isExtended ? ofFields(path, put, read) : change;
    }

    private static Class<?> kind(Object value) {
        Stream<Class<?>> kinds = Stream.of(Map.class, Set.class, Collection.class);
        return kinds.filter(kind -> kind.isInstance(value)).findFirst().orElse(Object.class);
    }

    /** The fields of such a class are data of the program. Those of other collections only hold the elements. */
    private static boolean extendsJdkContainer(Class<?> type) {
        Class<?> base = type;
        while (!isOfJdk(base)) {
            base = base.getSuperclass();
        }
        return base != type && base != Object.class && !Modifier.isAbstract(base.getModifiers());
    }

    private static @Nullable Object comparator(Object container) {
        if (container instanceof SortedMap) {
            return ((SortedMap<?, ?>) container).comparator();
        }
        return container instanceof SortedSet ? ((SortedSet<?>) container).comparator() : null;
    }

    private static boolean isHashed(Object container) {
        return !isLinked(container) && (container instanceof HashSet || container instanceof HashMap
                || container instanceof ConcurrentHashMap || container instanceof Hashtable);
    }

    private static boolean isLinked(Object container) {
        return container instanceof LinkedHashSet || container instanceof LinkedHashMap;
    }

    private static Collection<?> elements(Object container) {
        return container instanceof Map ? ((Map<?, ?>) container).entrySet() : (Collection<?>) container;
    }

    private static @Nullable String inOrder(String path, Collection<?> put, Collection<?> read) {
        Iterator<?> left = put.iterator();
        Iterator<?> right = read.iterator();
        while (left.hasNext() && right.hasNext()) {
            String change = between(path, left.next(), right.next());
            if (change != null) {
                return change;
            }
        }
        return left.hasNext() || right.hasNext() ? path + " comes back with another size" : null;
    }

    /** Pairs the elements by their keys, or by a search if the keys lack {@code equals}. */
    private static @Nullable String inAnyOrder(String path, Object put, Object read) {
        if (isLinked(put)) {
            return inOrder(path, elements(put), elements(read));
        }
        Map<@Nullable Object, @Nullable Object> unpaired = new HashMap<>();
        elements(read).forEach(element -> unpaired.put(keyOf(element), element));
        for (Object element : elements(put)) {
            if (unpaired.containsKey(keyOf(element))) {
                String change = between(path, element, unpaired.remove(keyOf(element)));
                if (change != null) {
                    return change;
                }
            } else if (!removeSame(path, element, unpaired.values().iterator())) {
                return path + " loses an element";
            }
        }
        return unpaired.isEmpty() ? null : path + " gains an element";
    }

    private static @Nullable Object keyOf(@Nullable Object element) {
        return element instanceof Map.Entry ? ((Map.Entry<?, ?>) element).getKey() : element;
    }

    private static boolean removeSame(String path, @Nullable Object element, Iterator<?> candidates) {
        while (candidates.hasNext()) {
            if (between(path, element, candidates.next()) == null) {
                candidates.remove();
                return true;
            }
        }
        return false;
    }

    private static @Nullable String ofFields(String path, Object put, Object read) {
        for (Class<?> type = put.getClass(); !isOfJdk(type); type = type.getSuperclass()) {
            for (Field field : type.getDeclaredFields()) {
                boolean isData = (field.getModifiers() & (Modifier.STATIC | Modifier.TRANSIENT)) == 0;
                String change = isData ? ofField(path + "." + field.getName(), field, put, read) : null;
                if (change != null) {
                    return change;
                }
            }
        }
        return null;
    }

    @SuppressWarnings("ReferenceEquality")
    private static @Nullable String ofField(String path, Field field, Object put, Object read) {
        try {
            field.setAccessible(true);
            // Gson skips a field that refers to its own object, but a constructor may set it again.
            return field.get(put) == put && field.get(read) == read ? null : between(path, field.get(put), field.get(read));
        } catch (IllegalAccessException | RuntimeException | StackOverflowError e) {
            return path + " cannot be compared (" + e.getClass().getName() + ")";
        }
    }

    private static boolean isOfJdk(Class<?> type) {
        return type.getClassLoader() == null || type.getName().startsWith("java.");
    }

    private static String otherClass(String path, @Nullable Object put, @Nullable Object read) {
        return path + " is " + describe(put) + ", but comes back as " + describe(read);
    }

    private static String describe(@Nullable Object value) {
        return value == null ? "null" : "a " + value.getClass().getTypeName();
    }
}
