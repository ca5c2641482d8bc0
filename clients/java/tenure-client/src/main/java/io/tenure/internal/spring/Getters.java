package io.tenure.internal.spring;

import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import org.jspecify.annotations.Nullable;

/** Reads objects of optional libraries, such as Hibernate, by reflection. JPA's package differs between Boot 2 and 3. */
final class Getters {
    private Getters() {}

    /** Calls each getter on the result of the previous one. Returns null if one is missing or fails. */
    static @Nullable Object call(@Nullable Object target, String... getters) {
        Object value = target;
        for (String getter : getters) {
            value = value == null ? null : invoke(value, getter);
        }
        return value;
    }

    private static @Nullable Object invoke(Object target, String getter) {
        try {
            Method method = target.getClass().getMethod(getter);
            // Hibernate 7 declares public methods in classes that are not public.
            method.setAccessible(true);
            return method.invoke(target);
        } catch (NoSuchMethodException | InvocationTargetException e) {
            return null;
        } catch (IllegalAccessException e) {
            throw new IllegalStateException(e);
        }
    }
}
