package io.tenure.cache;

import io.tenure.Watch;
import io.tenure.internal.runtime.Blocking;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.jspecify.annotations.Nullable;

/**
 * A map in the cluster whose entries can expire. It is thread-safe. An entry is an ordinary key: the prefix of the map, followed by the key
 * in these calls. Keys and values are never null. The claims of locks below the prefix are not entries.
 *
 * <p>A TTL is at least 100 ms, or {@link #NO_EXPIRY}. An entry with a TTL has a lease of its own, and outlives the program. The map revokes
 * this lease when it overwrites or removes the entry. Each write is atomic, survives a failover, and is applied once. If no member
 * answers in time, it can fail with an {@link io.tenure.UnknownOutcomeException}.
 *
 * @param <V> the type of the values
 */
public interface ExpiringMap<V> {
    /** The TTL and the remaining time of an entry that does not expire. */
    Duration NO_EXPIRY = Duration.ofMillis(Long.MAX_VALUE);

    /** Returns the value, or null if there is no entry. */
    default @Nullable V get(String key) {
        return Blocking.join(getAsync(key));
    }

    /** Like {@link #get}, without blocking. */
    CompletableFuture<@Nullable V> getAsync(String key);

    /** Returns whether there is an entry. */
    default boolean containsKey(String key) {
        return Blocking.join(containsKeyAsync(key));
    }

    /** Like {@link #containsKey}, without blocking. */
    CompletableFuture<Boolean> containsKeyAsync(String key);

    /** Writes an entry that does not expire. */
    default void put(String key, V value) {
        put(key, value, NO_EXPIRY);
    }

    /** Writes an entry that expires after the TTL. */
    default void put(String key, V value, Duration ttl) {
        Blocking.join(putAsync(key, value, ttl));
    }

    /** Like {@link #put(String, Object, Duration)}, without blocking. */
    CompletableFuture<Void> putAsync(String key, V value, Duration ttl);

    /** Writes an entry if there is none, and returns whether it did. */
    default boolean putIfAbsent(String key, V value, Duration ttl) {
        return Blocking.join(putIfAbsentAsync(key, value, ttl));
    }

    /** Like {@link #putIfAbsent}, without blocking. */
    CompletableFuture<Boolean> putIfAbsentAsync(String key, V value, Duration ttl);

    /** Changes the value if there is an entry, and returns whether it did. The entry keeps its remaining time. */
    default boolean replace(String key, V value) {
        return Blocking.join(replaceAsync(key, value));
    }

    /** Like {@link #replace(String, Object)}, but only if the entry has exactly the encoded bytes of the expected value. */
    default boolean replace(String key, V expected, V value) {
        return Blocking.join(replaceAsync(key, expected, value));
    }

    /** Like {@link #replace(String, Object)}, without blocking. */
    CompletableFuture<Boolean> replaceAsync(String key, V value);

    /** Like {@link #replace(String, Object, Object)}, without blocking. */
    CompletableFuture<Boolean> replaceAsync(String key, V expected, V value);

    /** Removes an entry, and returns whether it did. */
    default boolean remove(String key) {
        return Blocking.join(removeAsync(key));
    }

    /** Like {@link #remove(String)}, but only if the entry has exactly the encoded bytes of the expected value. */
    default boolean remove(String key, V expected) {
        return Blocking.join(removeAsync(key, expected));
    }

    /** Like {@link #remove(String)}, without blocking. */
    CompletableFuture<Boolean> removeAsync(String key);

    /** Like {@link #remove(String, Object)}, without blocking. */
    CompletableFuture<Boolean> removeAsync(String key, V expected);

    /** Returns the time until an entry expires, or null if there is none. It does not work on etcd. */
    default @Nullable Duration remaining(String key) {
        return Blocking.join(remainingAsync(key));
    }

    /** Like {@link #remaining}, without blocking. */
    CompletableFuture<@Nullable Duration> remainingAsync(String key);

    /** Gives an entry a new TTL that starts now, and returns whether it exists. Listeners see this as a write. */
    default boolean expire(String key, Duration ttl) {
        return Blocking.join(expireAsync(key, ttl));
    }

    /** Like {@link #expire}, without blocking. */
    CompletableFuture<Boolean> expireAsync(String key, Duration ttl);

    /** Restarts the TTL of an entry by renewing its lease, and returns whether it exists. Listeners and caches see no change. */
    default boolean touch(String key) {
        return Blocking.join(touchAsync(key));
    }

    /** Like {@link #touch}, without blocking. */
    CompletableFuture<Boolean> touchAsync(String key);

    /** Returns the number of entries in the cluster. It reads all their keys, but no values. */
    default long size() {
        return Blocking.join(sizeAsync());
    }

    /** Like {@link #size}, without blocking. */
    CompletableFuture<Long> sizeAsync();

    /** Returns a copy of all entries in the order of their keys, as of one revision. */
    default Map<String, V> entries() {
        return Blocking.join(entriesAsync());
    }

    /** Like {@link #entries}, without blocking. */
    CompletableFuture<Map<String, V>> entriesAsync();

    /** Reports all later changes. It logs and skips values that it cannot decode. */
    default Watch watch(MapListener<? super V> listener) {
        return Blocking.join(watchAsync(listener));
    }

    /** Like {@link #watch}, without blocking. */
    CompletableFuture<Watch> watchAsync(MapListener<? super V> listener);

    /** Returns this map with a new cache of up to {@code size} entries and 64 MiB. Keep the result, and close it at the end. */
    default CachedMap<V> cached(int size, Duration maxAge) {
        return cached(CacheOptions.maxAge(maxAge).limit(size));
    }

    /** Returns this map with a new cache of any kind. */
    default CachedMap<V> cached(CacheOptions options) {
        return Blocking.join(cachedAsync(options));
    }

    /** Like {@link #cached(int, Duration)}, with a {@linkplain CacheOptions#strict() strict} cache. */
    default CachedMap<V> strictlyCached(int size) {
        return cached(CacheOptions.strict().limit(size));
    }

    /** Like {@link #cached(CacheOptions)}, without blocking. */
    CompletableFuture<CachedMap<V>> cachedAsync(CacheOptions options);
}
