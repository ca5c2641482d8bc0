package io.tenure.cache;

import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.net.URL;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Hashtable;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.PriorityQueue;
import java.util.Set;
import java.util.SortedMap;
import java.util.SortedSet;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.PriorityBlockingQueue;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/** Compares a value with what {@link JsonCodec} has read back. It compares fields, because {@code equals} may be missing or skip some. */
final class Difference {
    /** Ends cycles. Elements that differ only at deeper levels are paired by a search. */
    private static final int HASH_DEPTH = 5;

    private Difference() {}

    /** Describes the first difference, or returns null. The text has names of fields and classes, but no data. */
    static @Nullable String between(Object put, Object read) {
        try {
            return between("value", put, read);
        } catch (RuntimeException | StackOverflowError e) {
            return "value cannot be compared (" + e.getClass().getName() + ")";
        }
    }

    private static @Nullable String between(String path, @Nullable Object put, @Nullable Object read) {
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
            return Objects.deepEquals(comparable(put), comparable(read)) ? null : path + " comes back with another value";
        }
        return ofFields(path, put, read);
    }

    private static Object comparable(Object value) {
        // URL.equals asks the DNS, and the others compare identities.
        boolean lacksEquals = value instanceof URL || value instanceof Appendable || value.getClass().getName().contains(".atomic.");
        return lacksEquals ? value.toString() : value;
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
        } else if (container instanceof PriorityQueue) {
            return ((PriorityQueue<?>) container).comparator();
        } else if (container instanceof PriorityBlockingQueue) {
            return ((PriorityBlockingQueue<?>) container).comparator();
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

    /** Pairs the elements by their content, because they may lack {@code equals}. */
    private static @Nullable String inAnyOrder(String path, Object put, Object read) {
        if (isLinked(put)) {
            return inOrder(path, elements(put), elements(read));
        }
        Map<Integer, Deque<Optional<Object>>> unpaired = new HashMap<>();
        for (Object element : elements(read)) {
            unpaired.computeIfAbsent(hash(element, HASH_DEPTH), hash -> new ArrayDeque<>()).add(Optional.ofNullable(element));
        }
        for (Object element : elements(put)) {
            Deque<Optional<Object>> candidates = unpaired.get(hash(element, HASH_DEPTH));
            if (candidates == null || !removeSame(path, element, candidates.iterator())) {
                return path + " has an element that comes back changed";
            }
        }
        return elements(put).size() == elements(read).size() ? null : path + " gains an element";
    }

    /** Values without a difference have the same hash. */
    private static int hash(@Nullable Object value, int depth) {
        if (value == null || depth == 0) {
            return 0;
        } else if (value instanceof Map.Entry) {
            return hash(((Map.Entry<?, ?>) value).getKey(), depth - 1);
        } else if (value instanceof Optional) {
            return hash(((Optional<?>) value).orElse(null), depth - 1);
        } else if (value instanceof Object[]) {
            return hash(Arrays.asList((Object[]) value), depth);
        } else if (value instanceof Map || value instanceof Collection) {
            return elements(value).stream().mapToInt(element -> hash(element, depth - 1)).sum();
        } else if (value instanceof Enum || isOfJdk(value.getClass())) {
            return Arrays.deepHashCode(new Object[] {comparable(value)});
        }
        return fields(value).stream().mapToInt(field -> hash(get(field, value), depth - 1)).reduce(0, (sum, next) -> 31 * sum + next);
    }

    private static boolean removeSame(String path, @Nullable Object element, Iterator<Optional<Object>> candidates) {
        while (candidates.hasNext()) {
            if (between(path, element, candidates.next().orElse(null)) == null) {
                candidates.remove();
                return true;
            }
        }
        return false;
    }

    @SuppressWarnings("ReferenceEquality")
    private static @Nullable String ofFields(String path, Object put, Object read) {
        for (Field field : fields(put)) {
            Object left = get(field, put);
            Object right = get(field, read);
            // Gson skips a field that refers to its own object, but a constructor may set it again.
            String change = left == put && right == read ? null : between(path + "." + field.getName(), left, right);
            if (change != null) {
                return change;
            }
        }
        return null;
    }

    private static List<Field> fields(Object value) {
        List<Field> fields = new ArrayList<>();
        for (Class<?> type = value.getClass(); !isOfJdk(type); type = type.getSuperclass()) {
            fields.addAll(Arrays.asList(type.getDeclaredFields()));
        }
        fields.removeIf(field -> (field.getModifiers() & (Modifier.STATIC | Modifier.TRANSIENT)) != 0);
        return fields;
    }

    private static @Nullable Object get(Field field, Object value) {
        try {
            field.setAccessible(true);
            return field.get(value);
        } catch (IllegalAccessException e) {
            throw new IllegalStateException(e);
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
