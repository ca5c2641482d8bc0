package io.tenure.internal.cache;

import io.tenure.ClosedException;
import io.tenure.Subscription;
import io.tenure.UnavailableException;
import io.tenure.cache.CacheOptions;
import io.tenure.cache.Caches;
import io.tenure.cache.Codec;
import io.tenure.etcd.RangeRequest;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.leases.Core;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Blocking;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.jspecify.annotations.Nullable;

/**
 * The caches that the instances of one Spring application share, as bytes. It keeps their strict cache open, and knows whether the cluster
 * answers. Any thread may call the public methods.
 */
public final class SharedCaches {
    private static final long CHECK_PAUSE = Clock.SECOND;

    final Core core;
    final Entries entries;
    final String prefix;
    final Changes changes;
    final PartitionedCopy copy;
    final SharedHistory history;
    /** The key of an entry is this prefix, the name of its cache, a slash, and its own key. */
    final String values;
    @Nullable Mirror mirror;
    /** Reads then fail at once, instead of waiting for a timeout each. */
    boolean isUnreachable;
    volatile boolean isClosed;

    private final Caches client;
    private @Nullable Class<?> reportedError;
    private Subscription nextCheck = () -> {};

    /** Does not contact the cluster. */
    public SharedCaches(Caches client, String prefix) {
        // A map leads to the internals of its client, even if the program has wrapped that.
        Object map = client.map(prefix, Codec.bytes());
        Arguments.require(map instanceof MapHandle, "caches need a real client; in tests, set spring.cache.type=none or use TenureServer");
        this.client = client;
        this.prefix = prefix;
        core = ((MapHandle<?>) map).core;
        entries = ((MapHandle<?>) map).entries;
        changes = new Changes(core, prefix);
        copy = new PartitionedCopy(core.store, KeyRange.prefix(Arguments.key(prefix)), changes);
        values = prefix + "values/";
        history = new SharedHistory(core.store, prefix,
                changes.endEpoch().toBuilder().addSuccess(Ops.delete(KeyRange.prefix(Arguments.key(values)))).build(), copy);
    }

    /** Allows and opens the strict cache. The result is that of the first attempt. Further attempts follow until {@link #close}. */
    public CompletableFuture<Void> start() {
        core.loop.onRepair(this::checkLater);
        return core.loop.submit(this::check);
    }

    private CompletableFuture<Void> check() {
        if (isClosed) {
            return Futures.done();
        }
        CompletableFuture<Void> refreshed = history.check().thenCompose(done -> changes.refresh());
        return refreshed.thenCompose(done -> mirror == null ? open() : Futures.done()).whenComplete((done, error) -> {
            isUnreachable = false;
            if (error != null) {
                report(Futures.unwrap(error));
            }
            checkLater();
        });
    }

    private void checkLater() {
        nextCheck.close();
        nextCheck = core.loop.after(CHECK_PAUSE, this::check);
    }

    private CompletableFuture<Void> open() {
        return client.allowCachesAsync(prefix).whenCompleteAsync((done, error) -> {}, core.loop)
                .thenCompose(done -> Mirror.open(core, Arguments.key(prefix), CacheOptions.strict(), copy)).thenAccept(opened -> {
                    if (isClosed || mirror != null) {
                        opened.close();
                    } else {
                        mirror = opened;
                        entries.register(opened);
                    }
                });
    }

    /** Logs each kind of error once, until a value is stored again. */
    void report(RuntimeException error) {
        isUnreachable |= error instanceof UnavailableException;
        if (error.getClass() != reportedError && !isClosed) {
            reportedError = error.getClass();
            core.loop.log.warn("the caches in " + Arguments.quote(prefix) + " are bypassed while this error lasts: " + error.getMessage());
        }
    }

    void reportSuccess() {
        reportedError = null;
    }

    /** Returns the names of the caches that have entries in the cluster. It reads one key of each. */
    public CompletableFuture<List<String>> names() {
        return core.loop.submit(() -> isUnreachable ? Futures.failed(bypassed()) : addNames(values, new ArrayList<>()));
    }

    private CompletableFuture<List<String>> addNames(String from, List<String> names) {
        RangeRequest.Builder next = KeyRange.prefix(Arguments.key(values)).range().setKey(Arguments.key(from));
        return core.store.read(next.setKeysOnly(true).setLimit(1)).thenCompose(found -> {
            if (found.getKvsCount() == 0) {
                return CompletableFuture.completedFuture(names);
            }
            String key = found.getKvs(0).getKey().toStringUtf8();
            int slash = key.indexOf('/', values.length());
            if (slash < 0) {
                return addNames(key + "\0", names);
            }
            names.add(key.substring(values.length(), slash));
            // This character follows the slash.
            return addNames(key.substring(0, slash) + "0", names);
        });
    }

    static UnavailableException bypassed() {
        return new UnavailableException("the cache is bypassed until the cluster answers");
    }

    public Version version() {
        return changes.current();
    }

    public Guards newGuards() {
        return new Guards(core);
    }

    public void close() {
        isClosed = true;
        CompletableFuture<Void> closed = core.loop.submit(() -> mirror == null ? Futures.done() : mirror.close());
        Blocking.join(Futures.recover(closed, ClosedException.class, withTheClient -> Futures.done()));
    }
}
