package io.tenure.internal.cache;

import com.google.protobuf.ByteString;
import io.tenure.CompactedException;
import io.tenure.Watch;
import io.tenure.cache.Cache;
import io.tenure.cache.CacheOptions;
import io.tenure.cache.CachedMap;
import io.tenure.cache.Codec;
import io.tenure.cache.ExpiringMap;
import io.tenure.cache.MapListener;
import io.tenure.etcd.Compare;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.PutRequest;
import io.tenure.internal.keys.KeyFeed;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.KeyView;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.keys.Watches;
import io.tenure.internal.leases.Core;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Blocking;
import io.tenure.internal.runtime.Futures;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/**
 * A map as the program sees it. It checks and encodes the arguments before it enters the client's event loop, and decodes results after it
 * has left.
 */
class MapHandle<V> implements ExpiringMap<V> {
    final Core core;
    final Entries entries;
    private final Watches watches;
    private final ByteString prefix;
    private final Codec<V> codec;

    MapHandle(Core core, Entries entries, Watches watches, ByteString prefix, Codec<V> codec) {
        this.core = core;
        this.entries = entries;
        this.watches = watches;
        this.prefix = prefix;
        this.codec = codec;
    }

    /** The view may run on the loop. */
    <T> CompletableFuture<T> read(KeyRange key, Function<List<KeyValue>, T> view) {
        return core.loop.submit(() -> core.store.read(key.range())
                .thenApply(found -> view.apply(LockKeys.entriesIn(found.getKvsList()))));
    }

    /** Decodes on the calling thread, so that concurrent callers do not queue for a thread of the client. */
    @Override
    public @Nullable V get(String key) {
        List<KeyValue> found = Blocking.join(read(KeyRange.of(fullKey(key)), Function.identity()));
        return found.isEmpty() ? null : new CodecCall<>(codec).decode(new KeyView(found.get(0)));
    }

    @Override
    public CompletableFuture<@Nullable V> getAsync(String key) {
        CodecCall<V> call = new CodecCall<>(codec);
        return read(KeyRange.of(fullKey(key)), KeyView::listOf).thenApply(found -> found.isEmpty() ? null : call.decode(found.get(0)));
    }

    @Override
    public CompletableFuture<Boolean> containsKeyAsync(String key) {
        return read(KeyRange.of(fullKey(key)), found -> !found.isEmpty());
    }

    @Override
    public CompletableFuture<Void> putAsync(String key, V value, Duration ttl) {
        PutRequest put = encode(key, value);
        long ttlMillis = ttlMillis(ttl);
        return core.loop.submit(() -> Futures.withoutValue(entries.put(put, ttlMillis)));
    }

    @Override
    public CompletableFuture<Boolean> putIfAbsentAsync(String key, V value, Duration ttl) {
        return putIf(Ops.modifiedAt(fullKey(key), 0), encode(key, value), ttlMillis(ttl));
    }

    @Override
    public CompletableFuture<Boolean> replaceAsync(String key, V value) {
        return putIf(Ops.exists(fullKey(key)), encode(key, value).toBuilder().setIgnoreLease(true).build(), 0);
    }

    @Override
    public CompletableFuture<Boolean> replaceAsync(String key, V expected, V value) {
        return putIf(hasValue(key, expected), encode(key, value).toBuilder().setIgnoreLease(true).build(), 0);
    }

    @Override
    public CompletableFuture<Boolean> expireAsync(String key, Duration ttl) {
        return putIf(Ops.exists(fullKey(key)), PutRequest.newBuilder().setKey(fullKey(key)).setIgnoreValue(true).build(), ttlMillis(ttl));
    }

    private CompletableFuture<Boolean> putIf(Compare condition, PutRequest put, long ttlMillis) {
        return core.loop.submit(() -> entries.put(put, ttlMillis, condition));
    }

    @Override
    public CompletableFuture<Boolean> removeAsync(String key) {
        return removeIf(Ops.exists(fullKey(key)));
    }

    @Override
    public CompletableFuture<Boolean> removeAsync(String key, V expected) {
        return removeIf(hasValue(key, expected));
    }

    private CompletableFuture<Boolean> removeIf(Compare condition) {
        return core.loop.submit(() -> entries.remove(condition.getKey(), condition));
    }

    @Override
    public CompletableFuture<@Nullable Duration> remainingAsync(String key) {
        ByteString full = fullKey(key);
        return core.loop.submit(() -> entries.remaining(full).thenApply(remaining -> remaining.orElse(null)));
    }

    @Override
    public CompletableFuture<Boolean> touchAsync(String key) {
        ByteString full = fullKey(key);
        return core.loop.submit(() -> entries.touch(full));
    }

    @Override
    public CompletableFuture<Long> sizeAsync() {
        return core.loop.submit(() -> core.loop.retry(
                () -> LockKeys.countEntries(core, KeyRange.prefix(prefix)), error -> error instanceof CompactedException));
    }

    @Override
    public CompletableFuture<Map<String, V>> entriesAsync() {
        CodecCall<V> call = new CodecCall<>(codec);
        return core.loop.submit(() -> core.store.load(KeyRange.prefix(prefix).range())).thenApply(found -> {
            Map<String, V> all = new LinkedHashMap<>();
            KeyView.listOf(LockKeys.entriesIn(found.getKvsList())).forEach(kv -> all.put(shortKey(kv.key()), call.decode(kv)));
            return all;
        });
    }

    @Override
    public CompletableFuture<Watch> watchAsync(MapListener<? super V> listener) {
        Arguments.present("listener", listener);
        CodecCall<V> call = new CodecCall<>(codec);
        KeyRange keyRange = KeyRange.prefix(prefix);
        return core.loop.submit(cancelled -> core.store.revision(keyRange).thenApply(now -> KeyFeed.start(
                core.loop, watches, keyRange, now.getClusterId(), now.getRevision(), LockKeys::isEntry,
                event -> listener.changed(shortKey(event.key()), event.isDeleted() ? null : call.decode(event)))), Watch::close);
    }

    @Override
    public CompletableFuture<CachedMap<V>> cachedAsync(CacheOptions options) {
        return core.loop.submit(
                cancelled -> CacheHandle.open(core, entries, prefix, options, true).thenApply(cache -> new Cached<>(this, cache)),
                map -> map.cache().closeAsync());
    }

    private ByteString fullKey(String key) {
        return prefix.concat(Arguments.text("key", key));
    }

    private String shortKey(String fullKey) {
        return fullKey.substring(prefix.toStringUtf8().length());
    }

    private PutRequest encode(String key, V value) {
        return Entries.of(fullKey(key), new CodecCall<>(codec).encode(key, value));
    }

    private Compare hasValue(String key, V expected) {
        return Ops.hasValue(fullKey(key), encode(key, expected).getValue());
    }

    private static long ttlMillis(Duration ttl) {
        return NO_EXPIRY.equals(ttl) ? 0 : Arguments.ttlMillis(ttl);
    }

    private static final class Cached<V> extends MapHandle<V> implements CachedMap<V> {
        private final CacheHandle cache;

        Cached(MapHandle<V> map, CacheHandle cache) {
            super(map.core, map.entries, map.watches, map.prefix, map.codec);
            this.cache = cache;
        }

        @Override
        <T> CompletableFuture<T> read(KeyRange key, Function<List<KeyValue>, T> view) {
            return cache.read(key, view);
        }

        @Override
        public Cache cache() {
            return cache;
        }
    }
}
