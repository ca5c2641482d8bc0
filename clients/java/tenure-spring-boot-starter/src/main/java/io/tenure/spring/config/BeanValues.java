package io.tenure.spring.config;

import java.beans.PropertyDescriptor;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.BeanWrapper;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.boot.context.properties.bind.BindConstructorProvider;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName.Form;
import org.springframework.core.CollectionFactory;

/**
 * Saves values of a {@code @ConfigurationProperties} bean, so that {@link CloudRefresh} can restore them when items are removed. A path is
 * the name of an item without the bean's prefix.
 */
final class BeanValues {
    private final Map<ConfigurationPropertyName, Saved> values = new HashMap<>();

    /** The property has the syntax of {@link BeanWrapper}. */
    private record Saved(String property, @Nullable Object value) {}

    /** Keeps the values that it has read earlier. */
    void read(Object bean, List<ConfigurationPropertyName> paths) {
        paths.forEach(path -> read(bean, "", path, 0));
    }

    private void read(Object owner, String parents, ConfigurationPropertyName path, int index) {
        BeanWrapper wrapper = new BeanWrapperImpl(owner);
        String name = Stream.of(wrapper.getPropertyDescriptors()).map(PropertyDescriptor::getName)
                .filter(path.getElement(index, Form.UNIFORM)::equalsIgnoreCase).findAny().orElse(null);
        if (name == null || values.containsKey(path.chop(index + 1))) {
            return;
        }
        Object value = wrapper.getPropertyValue(name);
        if (value != null && index + 1 < path.getNumberOfElements() && !isContainer(value)
                && (!wrapper.isWritableProperty(name) || isBoundInPlace(value.getClass()))) {
            read(value, parents + name + ".", path, index + 1);
        } else {
            values.put(path.chop(index + 1), new Saved(parents + name, copyOf(value)));
        }
    }

    /** Boot replaces arrays, and objects that it binds with a constructor. */
    private static boolean isBoundInPlace(Class<?> type) {
        return !type.isArray() && BindConstructorProvider.DEFAULT.getBindConstructor(type, true) == null;
    }

    private static boolean isContainer(Object value) {
        return value instanceof Map || value instanceof Collection;
    }

    void write(Object bean, List<ConfigurationPropertyName> paths) {
        BeanWrapper wrapper = new BeanWrapperImpl(bean);
        values.forEach((start, saved) -> {
            if (paths.stream().noneMatch(path -> start.equals(path) || start.isAncestorOf(path))) {
                return;
            }
            if (wrapper.isWritableProperty(saved.property())) {
                wrapper.setPropertyValue(saved.property(), copyOf(saved.value()));
            } else {
                fill(wrapper.getPropertyValue(saved.property()), saved.value());
            }
        });
    }

    /** Boot changes maps and collections in place. */
    private static @Nullable Object copyOf(@Nullable Object value) {
        if (value == null || !isContainer(value)) {
            return value;
        }
        Object copy = value instanceof Map
                ? CollectionFactory.createApproximateMap(value, 0) : CollectionFactory.createApproximateCollection(value, 0);
        fill(copy, value);
        return copy;
    }

    @SuppressWarnings("unchecked") // Both objects belong to the same property.
    private static void fill(@Nullable Object target, @Nullable Object source) {
        if (target instanceof Map<?, ?> entries && source instanceof Map<?, ?> wanted) {
            entries.keySet().retainAll(wanted.keySet());
            ((Map<Object, Object>) entries).putAll(wanted);
        } else if (target instanceof Collection<?> elements && source instanceof Collection<?> wanted) {
            elements.clear();
            ((Collection<Object>) elements).addAll(wanted);
        }
    }
}
