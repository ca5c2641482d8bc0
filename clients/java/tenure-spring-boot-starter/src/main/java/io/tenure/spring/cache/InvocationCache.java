package io.tenure.spring.cache;

import java.lang.reflect.Method;
import org.jspecify.annotations.Nullable;
import org.springframework.cache.interceptor.CacheEvictOperation;
import org.springframework.cache.interceptor.CacheOperation;
import org.springframework.cache.interceptor.CacheableOperation;

/** A cache for one annotation of one method call. So it knows whether a put is a load, and when the method began, on any thread. */
final class InvocationCache extends CacheAdapter {
    private final boolean isLoad;
    private final boolean evictsEarly;
    private Origins.Origin origin;
    /** The method may change its arguments, and so the key that Spring passes after it. */
    private @Nullable String earlierKey;

    InvocationCache(ObjectCache objects, Method method, CacheOperation operation) {
        super(objects, method);
        isLoad = operation instanceof CacheableOperation;
        evictsEarly = operation instanceof CacheEvictOperation eviction && eviction.isBeforeInvocation();
        // A hit needs no origin.
        origin = isLoad ? Origins.UNKNOWN : objects.origins.current();
    }

    boolean needsSecondEviction() {
        return evictsEarly && origin.transaction() == null;
    }

    @Override
    void missed(@Nullable String key) {
        if (isLoad) {
            origin = objects.origins.ofLoad();
            earlierKey = key;
        }
    }

    @Override
    public void put(Object key, @Nullable Object value) {
        if (!isLoad) {
            objects.update(objects.encodeKey(key), value, method, origin);
        } else if (earlierKey != null) {
            objects.fill(earlierKey, objects.encode(value, method), origin);
        }
    }

    @Override
    public void evict(Object key) {
        if (earlierKey == null) {
            earlierKey = objects.encodeKey(key);
        }
        objects.evict(earlierKey, origin);
    }

    @Override
    public void clear() {
        objects.evict(null, origin);
    }
}
