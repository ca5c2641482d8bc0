package io.tenure.spring.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;

import io.tenure.spring.cache.encoding.Keys;
import java.lang.reflect.Method;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;
import org.springframework.cache.Cache;

/** Implements Spring's {@link Cache} on an {@link ObjectCache}. The subclasses differ in what they know about a put. */
abstract class CacheAdapter implements Cache {
    final ObjectCache objects;
    /** The annotated method, whose return type the values must fit. */
    final @Nullable Method method;

    CacheAdapter(ObjectCache objects, @Nullable Method method) {
        this.objects = objects;
        this.method = method;
    }

    /** Notes that the caller may now load this key. It is null if it cannot be cached. */
    void missed(@Nullable String key) {}

    @Override
    public String getName() {
        return objects.name;
    }

    @Override
    public Object getNativeCache() {
        return objects;
    }

    @Override
    public @Nullable ValueWrapper get(Object key) {
        ValueWrapper value = objects.peek(key);
        if (value == null) {
            String text = objects.encodeKey(key);
            value = objects.read(key, text, method).value();
            if (value == null) {
                missed(text);
            }
        }
        return value;
    }

    @Override
    @SuppressWarnings("unchecked")
    public <T> @Nullable T get(Object key, @Nullable Class<T> type) {
        ValueWrapper found = get(key);
        Object value = found == null ? null : found.get();
        if (value != null && type != null && !type.isInstance(value)) {
            throw new IllegalStateException("the cached value is a " + value.getClass().getName() + ", not a " + type.getName());
        }
        return (T) value;
    }

    @Override
    @SuppressWarnings("unchecked")
    public <T> @Nullable T get(Object key, Callable<T> loader) {
        ValueWrapper hit = objects.peek(key);
        return (T) (hit != null ? hit.get() : new SingleLoad(objects, key, method).get(loader));
    }

    /** Waits for the read, so that Spring runs the method on the caller's thread, with its transaction and its user. */
    @Override
    public @Nullable CompletableFuture<?> retrieve(Object key) {
        ValueWrapper value = get(key);
        return value == null ? null : completedFuture(value);
    }

    @Override
    @SuppressWarnings("unchecked")
    public <T> CompletableFuture<T> retrieve(Object key, Supplier<CompletableFuture<T>> loader) {
        ValueWrapper hit = objects.peek(key);
        return hit != null ? completedFuture((T) hit.get()) : new SingleLoad(objects, key, method).retrieve(loader);
    }

    @Override
    public @Nullable ValueWrapper putIfAbsent(Object key, @Nullable Object value) {
        return objects.putIfAbsent(Keys.encode(key), value);
    }
}
