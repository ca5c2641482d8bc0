package io.tenure.spring.cache.encoding;

import static java.util.Objects.requireNonNull;

import java.lang.reflect.Method;
import org.springframework.util.ReflectionUtils;

/** Handles Hibernate's proxies and collections without loading them, so that a cached entity behaves like a detached one. */
final class LazyAssociations {
    private static final String COLLECTIONS = "org.hibernate.collection.spi.Persistent";
    private static final String PROXY = "org.hibernate.proxy.HibernateProxy";
    /** Has the class and the ID of an entity that is not loaded. */
    private static final String REFERENCE = "org.hibernate.proxy.pojo.bytebuddy.SerializableProxy";

    private LazyAssociations() {}

    static boolean needsClass(String name) {
        return name.startsWith(COLLECTIONS) || name.equals(PROXY) || name.equals(REFERENCE);
    }

    static boolean isCollection(Class<?> type) {
        return type.getName().startsWith(COLLECTIONS);
    }

    static boolean isUnloadedCollection(Object value) {
        return isCollection(value.getClass()) && !(Boolean) call(value, "wasInitialized");
    }

    /** Replaces a proxy with its entity, or with a reference if that is not loaded. */
    static Object replace(Object value) {
        return isProxy(value) ? call(value, "writeReplace") : value;
    }

    /** Replaces a proxy with its entity, and loads that if necessary. */
    static Object load(Object value) {
        return isProxy(value) ? call(call(value, "getHibernateLazyInitializer"), "getImplementation") : value;
    }

    static boolean isReference(Class<?> type) {
        return type.getName().equals(REFERENCE);
    }

    /** Replaces a reference with a proxy. */
    static Object resolve(Object reference) {
        return call(reference, "readResolve");
    }

    private static boolean isProxy(Object value) {
        return value.getClass().getName().contains("$HibernateProxy");
    }

    private static Object call(Object target, String name) {
        Method method = requireNonNull(ReflectionUtils.findMethod(target.getClass(), name));
        ReflectionUtils.makeAccessible(method);
        return requireNonNull(ReflectionUtils.invokeMethod(method, target));
    }
}
