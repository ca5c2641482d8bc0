package io.tenure.internal.spring;

import org.jspecify.annotations.Nullable;

/** Reads objects of Spring and Hibernate by reflection. The client depends on neither, and JPA's package differs between Boot 2 and 3. */
final class Getters {
    private Getters() {}

    /** Calls each getter on the result of the previous one. Returns null if one is missing or fails. */
    static @Nullable Object call(@Nullable Object target, String... getters) {
        Object value = target;
        try {
            for (String getter : getters) {
                value = value == null ? null : value.getClass().getMethod(getter).invoke(value);
            }
            return value;
        } catch (ReflectiveOperationException e) {
            return null;
        }
    }
}
