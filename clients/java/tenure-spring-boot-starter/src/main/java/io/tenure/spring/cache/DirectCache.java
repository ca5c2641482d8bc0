package io.tenure.spring.cache;

import static java.util.Objects.requireNonNullElse;

import io.tenure.internal.cache.Version;
import io.tenure.spring.cache.encoding.Keys;
import java.util.LinkedHashMap;
import java.util.Map;
import org.jspecify.annotations.Nullable;

/**
 * The cache that a program gets from the manager. A put after a miss on the same thread may be a slow load, or a new value. If the key has
 * changed since the miss, the put evicts it, which is right in both cases.
 */
final class DirectCache extends CacheAdapter {
    /** A miss need not be followed by a put, so each thread remembers only its latest ones. */
    private static final int MISSES_MAX = 1024;

    @SuppressWarnings("ThreadLocalUsage") // The manager keeps one instance for each name.
    private final ThreadLocal<Map<String, Version>> misses = ThreadLocal.withInitial(LinkedHashMap::new);

    DirectCache(ObjectCache objects) {
        super(objects, null);
    }

    @Override
    void missed(Object key) {
        Map<String, Version> own = misses.get();
        own.put(Keys.encode(key), objects.origins.current().since());
        if (own.size() > MISSES_MAX) {
            own.remove(own.keySet().iterator().next());
        }
    }

    @Override
    public void put(Object key, @Nullable Object value) {
        String text = Keys.encode(key);
        Origins.Origin now = objects.origins.current();
        Version since = requireNonNullElse(misses.get().remove(text), now.since());
        objects.put(text, value, null, new Origins.Origin(since, now.transaction()));
    }

    @Override
    public void evict(Object key) {
        String text = Keys.encode(key);
        misses.get().remove(text);
        objects.evict(text, objects.origins.current());
    }

    @Override
    public void clear() {
        misses.remove();
        objects.evict(null, objects.origins.current());
    }
}
