package io.tenure.spring.cache;

import org.jspecify.annotations.Nullable;

/** The cache that a program gets from the manager. It does not know when the value of a put was computed, so it always stores it. */
final class DirectCache extends CacheAdapter {
    DirectCache(ObjectCache objects) {
        super(objects, null);
    }

    @Override
    public void put(Object key, @Nullable Object value) {
        objects.put(objects.encodeKey(key), value);
    }

    @Override
    public void evict(Object key) {
        objects.evict(objects.encodeKey(key), objects.origins.current());
    }

    @Override
    public void clear() {
        objects.evict(null, objects.origins.current());
    }
}
