package io.tenure.internal.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.ClosedException;
import io.tenure.InvalidArgumentException;
import io.tenure.KeyValue;
import io.tenure.cache.Cache;
import io.tenure.cache.CacheOptions;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.KeyView;
import io.tenure.internal.leases.Core;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Futures;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/** Implements the public {@link Cache} on a {@link Mirror}. Hits are answered on the caller's thread, and misses on the event loop. */
final class CacheHandle implements Cache {
    /** The client and the key of each loader that the thread is running. */
    private static final ThreadLocal<Set<List<Object>>> LOADING = ThreadLocal.withInitial(HashSet::new);

    private final Core core;
    private final Entries entries;
    private final Mirror mirror;
    /** Hides the keys of locks. */
    private final boolean isOfMap;
    private final Map<ByteString, Fill> fills = new HashMap<>();

    private CacheHandle(Core core, Entries entries, Mirror mirror, boolean isOfMap) {
        this.core = core;
        this.entries = entries;
        this.mirror = mirror;
        this.isOfMap = isOfMap;
        Futures.always(mirror.closed, () -> {
            new ArrayList<>(fills.values()).forEach(fill -> fill.result.completeExceptionally(mirror.closedError()));
        });
    }

    static CompletableFuture<CacheHandle> open(Core core, Entries entries, ByteString prefix, CacheOptions options, boolean isOfMap) {
        Arguments.present("options", options);
        Arguments.require(!options.isStrict() || !prefix.isEmpty(), "a strict cache needs a prefix that is not empty");
        return Mirror.open(core, prefix, options).thenApply(mirror -> {
            entries.register(mirror);
            return new CacheHandle(core, entries, mirror, isOfMap);
        });
    }

    @Override
    public CompletableFuture<@Nullable KeyValue> getAsync(String key) {
        return this.<@Nullable KeyValue>read(KeyRange.of(inside(Arguments.key(key))), found -> {
            io.tenure.etcd.KeyValue kv = Fill.filled(found);
            return kv == null ? null : new KeyView(kv);
        });
    }

    @Override
    public CompletableFuture<List<KeyValue>> listAsync(String prefix) {
        return read(KeyRange.prefix(inside(Arguments.text("prefix", prefix))),
                found -> found.stream().filter(kv -> !kv.getValue().equals(Fill.MARK)).map(KeyView::new).collect(Collectors.toList()));
    }

    /** The view may run on the loop. */
    <T extends @Nullable Object> CompletableFuture<T> read(KeyRange keyRange, Function<List<io.tenure.etcd.KeyValue>, T> view) {
        List<io.tenure.etcd.KeyValue> hit = mirror.peek(keyRange);
        return hit != null ? completedFuture(view.apply(visible(hit)))
                : core.loop.submit(() -> mirror.read(keyRange).thenApply(found -> view.apply(visible(found))));
    }

    private List<io.tenure.etcd.KeyValue> visible(List<io.tenure.etcd.KeyValue> found) {
        return isOfMap ? LockKeys.entriesIn(found) : found;
    }

    private ByteString inside(ByteString key) {
        if (!key.startsWith(mirror.prefix)) {
            throw new InvalidArgumentException(
                    "this cache has only keys that begin with " + Arguments.quote(mirror.prefix) + ", not " + Arguments.quote(key));
        }
        return key;
    }

    @Override
    public CompletableFuture<byte[]> getOrFillAsync(String key, Duration ttl, Supplier<byte[]> loader, Executor executor) {
        ByteString bytes = inside(Arguments.key(key));
        long ttlMillis = Arguments.ttlMillis(ttl);
        Arguments.present("loader", loader);
        Arguments.present("executor", executor);
        Arguments.require(!LOADING.get().contains(Arrays.<Object>asList(core, bytes)),
                "the caller is computing this key, so the call would wait forever");
        List<io.tenure.etcd.KeyValue> hit = mirror.peek(KeyRange.of(bytes));
        if (hit != null && Fill.filled(hit) != null) {
            return completedFuture(hit.get(0).getValue().toByteArray());
        }
        return core.loop.submit(cancelled -> {
            Fill fill = new Fill(core, entries, mirror, bytes, ttlMillis, () -> load(bytes, loader, executor));
            Futures.always(cancelled, () -> fill.result.cancel(false));
            fill.start(fills);
            return fill.result;
        }, value -> {});
    }

    /** The executor is also code of the program, so the loop does not call it. */
    private CompletableFuture<ByteString> load(ByteString key, Supplier<byte[]> loader, Executor executor) {
        return Futures.done().thenComposeAsync(done -> Futures.supply(() -> {
            ByteString value = ByteString.copyFrom(Arguments.present("result of the loader", run(key, loader)));
            Arguments.require(!value.equals(Fill.MARK), "the value \"\\0filling\" is reserved; return another one");
            return value;
        }, core.loop.guarded(executor)), core.loop.guarded(core.loop.callbacks())).whenCompleteAsync((value, error) -> {}, core.loop);
    }

    private byte[] run(ByteString key, Supplier<byte[]> loader) {
        List<Object> load = Arrays.asList(core, key);
        LOADING.get().add(load);
        try {
            return loader.get();
        } finally {
            LOADING.get().remove(load);
        }
    }

    @Override
    public String prefix() {
        return mirror.prefix.toStringUtf8();
    }

    @Override
    public Duration age() {
        return Duration.ofNanos(mirror.age());
    }

    @Override
    public int cachedCount() {
        return mirror.size();
    }

    @Override
    public CompletableFuture<Void> closeAsync() {
        return Futures.recover(core.loop.submit(mirror::close), ClosedException.class, withTheClient -> Futures.done());
    }
}
