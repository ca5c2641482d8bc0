package io.tenure.cache;

import io.tenure.internal.runtime.Blocking;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;

/** The calls of {@link io.tenure.Tenure} for caches and maps. Each open cache has a watch stream, so keep and share it. */
public interface Caches {
    /** Opens a cache of all keys with a prefix; see {@link CacheOptions#maxAge(Duration)}. */
    default Cache cache(String prefix, Duration maxAge) {
        return cache(prefix, CacheOptions.maxAge(maxAge));
    }

    /** Opens a cache of all keys with a prefix that is never behind; see {@link CacheOptions#strict()}. */
    default Cache strictCache(String prefix) {
        return cache(prefix, CacheOptions.strict());
    }

    /** Opens a cache of any kind. */
    default Cache cache(String prefix, CacheOptions options) {
        return Blocking.join(cacheAsync(prefix, options));
    }

    /** Like {@link #cache(String, CacheOptions)}, without blocking. */
    CompletableFuture<Cache> cacheAsync(String prefix, CacheOptions options);

    /** Allows strict caches of a prefix of 1 to 256 bytes, like {@code tenure cache allow}. It needs write permission for the prefix. */
    default void allowCaches(String prefix) {
        Blocking.join(allowCachesAsync(prefix));
    }

    /** Like {@link #allowCaches}, without blocking. */
    CompletableFuture<Void> allowCachesAsync(String prefix);

    /** Undoes {@link #allowCaches}. Open strict caches then ask the cluster for each read. */
    default void disallowCaches(String prefix) {
        Blocking.join(disallowCachesAsync(prefix));
    }

    /** Like {@link #disallowCaches}, without blocking. */
    CompletableFuture<Void> disallowCachesAsync(String prefix);

    /** Returns the map of all keys with a prefix, such as {@code carts/}. This call does not contact the cluster. */
    <V> ExpiringMap<V> map(String prefix, Codec<V> codec);
}
