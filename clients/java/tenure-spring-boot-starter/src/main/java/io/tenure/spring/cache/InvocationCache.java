package io.tenure.spring.cache;

import io.tenure.spring.cache.encoding.Keys;
import java.lang.reflect.Method;
import org.jspecify.annotations.Nullable;

/** A cache for one annotation of one method call. So it knows whether a put is a load, and when the method began, on any thread. */
final class InvocationCache extends CacheAdapter {
    private final boolean isLoad;
    private Origins.Origin origin;
    /** The method may change its arguments, and so the key that Spring passes to the put. */
    private @Nullable String missedKey;

    InvocationCache(ObjectCache objects, Method method, boolean isLoad) {
        super(objects, method);
        this.isLoad = isLoad;
        // A hit needs no origin.
        origin = isLoad ? Origins.UNKNOWN : objects.origins.current();
    }

    @Override
    void missed(Object key) {
        if (isLoad) {
            origin = objects.origins.current();
            missedKey = Keys.encode(key);
        }
    }

    @Override
    public void put(Object key, @Nullable Object value) {
        if (!isLoad) {
            objects.change(Keys.encode(key), objects.encode(value, method), origin);
        } else if (missedKey != null) {
            objects.fill(missedKey, objects.encode(value, method), origin);
        }
    }

    @Override
    public void evict(Object key) {
        objects.change(Keys.encode(key), null, origin);
    }

    @Override
    public void clear() {
        objects.change(null, null, origin);
    }
}
