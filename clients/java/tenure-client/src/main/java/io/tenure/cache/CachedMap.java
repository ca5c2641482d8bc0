package io.tenure.cache;

/**
 * A map whose {@code get} and {@code containsKey} use a local cache. They see all completed writes through any map of the same client. Each
 * read decodes a new object, so callers may change it.
 *
 * @param <V> the type of the values
 */
public interface CachedMap<V> extends ExpiringMap<V>, AutoCloseable {
    /** Returns its cache, which has the encoded entries. */
    Cache cache();

    /** Closes the cache. The entries stay in the cluster. */
    @Override
    default void close() {
        cache().close();
    }
}
