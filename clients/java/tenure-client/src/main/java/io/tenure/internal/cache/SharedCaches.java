package io.tenure.internal.cache;

import io.tenure.ClosedException;
import io.tenure.Subscription;
import io.tenure.UnavailableException;
import io.tenure.cache.CacheOptions;
import io.tenure.cache.Caches;
import io.tenure.cache.Codec;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.leases.Core;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Blocking;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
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
        return changes.refresh().thenCompose(done -> mirror == null ? open() : Futures.done()).whenComplete((done, error) -> {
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
