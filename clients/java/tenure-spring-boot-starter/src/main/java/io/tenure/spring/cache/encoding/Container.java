package io.tenure.spring.cache.encoding;

import java.lang.reflect.Field;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.EnumMap;
import java.util.EnumSet;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.LinkedList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.SortedMap;
import java.util.SortedSet;
import java.util.Spliterator;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;
import org.springframework.core.ResolvableType;
import org.springframework.util.LinkedCaseInsensitiveMap;
import org.springframework.util.ObjectUtils;

/** The kinds of collections and maps that values can contain. Their names are stored. */
enum Container {
    LIST, LINKED_LIST, COPY_ON_WRITE_LIST, DEQUE, SET, SORTED_SET, ENUM_SET, MAP, SORTED_MAP, ENUM_MAP, CONCURRENT_MAP,
    CASE_INSENSITIVE_MAP, UNMODIFIABLE_LIST, UNMODIFIABLE_SET, UNMODIFIABLE_MAP;

    private static final Map<Class<?>, Container> BY_CLASS = Map.of(ArrayList.class, LIST, LinkedList.class, LINKED_LIST,
            CopyOnWriteArrayList.class, COPY_ON_WRITE_LIST, ArrayDeque.class, DEQUE, HashSet.class, SET, LinkedHashSet.class, SET,
            HashMap.class, MAP, LinkedHashMap.class, MAP, EnumMap.class, ENUM_MAP, ConcurrentHashMap.class, CONCURRENT_MAP);
    private static final Pattern UNMODIFIABLE = Pattern.compile(
            "java\\.util\\.(ImmutableCollections|Collections\\$(Unmodifiable|Empty|Singleton)).*|com\\.google\\.common\\..*Immutable.*");

    /** Returns null for other objects, including the program's own collections. */
    static @Nullable Container of(Object value) {
        Class<?> type = value.getClass();
        if (BY_CLASS.containsKey(type) || !(value instanceof Collection || value instanceof Map)) {
            return BY_CLASS.get(type);
        } else if (type == LinkedCaseInsensitiveMap.class) {
            return CASE_INSENSITIVE_MAP;
        }
        boolean isUnmodifiable = UNMODIFIABLE.matcher(type.getName()).matches();
        // The nested classes of the JDK are views and wrappers.
        boolean isKnown = isUnmodifiable || LazyAssociations.isCollection(type) || (Shape.isOfJdk(type) && type.isMemberClass());
        if (value instanceof SortedSet<?> set) {
            return (isKnown || type == TreeSet.class) && set.comparator() == null ? SORTED_SET : null;
        } else if (value instanceof SortedMap<?, ?> map) {
            return (isKnown || type == TreeMap.class) && map.comparator() == null ? SORTED_MAP : null;
        } else if (!isKnown) {
            return value instanceof EnumSet ? ENUM_SET : null;
        } else if (hasOwnRulesForText(value instanceof Map<?, ?> map ? map.keySet() : (Collection<?>) value)) {
            return null;
        } else if (value instanceof Map) {
            return isUnmodifiable ? UNMODIFIABLE_MAP : MAP;
        } else if (value instanceof Set) {
            return isUnmodifiable ? UNMODIFIABLE_SET : SET;
        }
        return isUnmodifiable ? UNMODIFIABLE_LIST : LIST;
    }

    /** A wrapper can hide a comparator that ignores case, for example. A copy would find fewer keys. */
    private static boolean hasOwnRulesForText(Collection<?> keys) {
        Spliterator<?> order = keys.spliterator();
        return order.hasCharacteristics(Spliterator.SORTED) && order.getComparator() != null
                && keys.stream().anyMatch(String.class::isInstance);
    }

    /** An empty set or map of enums has no element to take the class from, so it takes that from its field. */
    @SuppressWarnings({"unchecked", "rawtypes"})
    static @Nullable Object forField(Field field, @Nullable Object value) {
        if (value == null || (field.getType() != EnumSet.class && field.getType() != EnumMap.class) || !ObjectUtils.isEmpty(value)) {
            return value;
        }
        Class element = ResolvableType.forField(field).getGeneric(0).toClass();
        return value instanceof Map ? new EnumMap(element) : EnumSet.noneOf(element);
    }

    /** For a map, keys and values alternate. */
    static List<@Nullable Object> elements(Object container) {
        List<@Nullable Object> elements = new ArrayList<>();
        if (container instanceof Map<?, ?> map) {
            map.forEach((key, value) -> Collections.addAll(elements, key, value));
        } else if (container instanceof Collection<?> collection) {
            elements.addAll(collection);
        } else {
            Collections.addAll(elements, ObjectUtils.toObjectArray(container));
        }
        return elements;
    }

    /** Returns a collection or map for {@link #fill}. */
    @SuppressWarnings({"unchecked", "rawtypes", "JdkObsolete"})
    Object create(List<@Nullable Object> elements) {
        Class first = elements.isEmpty() || !(elements.get(0) instanceof Enum<?> constant) ? null : constant.getDeclaringClass();
        return switch (this) {
            case LIST, UNMODIFIABLE_LIST -> new ArrayList<>();
            case LINKED_LIST -> new LinkedList<>();
            case COPY_ON_WRITE_LIST -> new CopyOnWriteArrayList<>();
            case DEQUE -> new ArrayDeque<>();
            case SET, UNMODIFIABLE_SET -> new LinkedHashSet<>();
            case SORTED_SET -> new TreeSet<>();
            case ENUM_SET -> first == null ? new LinkedHashSet<>() : EnumSet.noneOf(first);
            case MAP, UNMODIFIABLE_MAP -> new LinkedHashMap<>();
            case SORTED_MAP -> new TreeMap<>();
            case ENUM_MAP -> first == null ? new LinkedHashMap<>() : new EnumMap(first);
            case CONCURRENT_MAP -> new ConcurrentHashMap<>();
            case CASE_INSENSITIVE_MAP -> new LinkedCaseInsensitiveMap<>();
        };
    }

    /** Replaces the content. */
    @SuppressWarnings("unchecked")
    static void fill(Object container, List<@Nullable Object> elements) {
        if (container instanceof Map<?, ?> map) {
            map.clear();
            for (int i = 0; i < elements.size(); i += 2) {
                ((Map<Object, Object>) map).put(elements.get(i), elements.get(i + 1));
            }
        } else {
            ((Collection<?>) container).clear();
            ((Collection<Object>) container).addAll(elements);
        }
    }

    boolean isUnmodifiable() {
        return this == UNMODIFIABLE_LIST || this == UNMODIFIABLE_SET || this == UNMODIFIABLE_MAP;
    }

    /** Returns what callers get of a filled container. */
    Object view(Object container) {
        return switch (this) {
            case UNMODIFIABLE_LIST -> Collections.unmodifiableList((List<?>) container);
            case UNMODIFIABLE_SET -> Collections.unmodifiableSet((Set<?>) container);
            case UNMODIFIABLE_MAP -> Collections.unmodifiableMap((Map<?, ?>) container);
            default -> container;
        };
    }
}
