package io.tenure.internal.cache;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static io.tenure.internal.runtime.Clock.SECOND;

import com.google.protobuf.ByteString;
import io.tenure.ClosedException;
import io.tenure.StoreFullException;
import io.tenure.cache.CacheOptions;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.RangeResponse;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.leases.Core;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import org.jspecify.annotations.Nullable;

/** The core of a cache of one prefix. It answers a read from its in-memory copy if that is fresh enough, and otherwise asks the cluster. */
public final class Mirror {
    private static final long GRANT_PAUSE = 500 * MILLISECOND;
    private static final long REFRESH_PAUSE_MIN = 50 * MILLISECOND;
    private static final long REFRESH_PAUSE_MAX = 5 * SECOND;

    final ByteString prefix;
    final CompletableFuture<Void> closed = new CompletableFuture<>();

    private final Core core;
    private final CacheOptions options;
    private final long maxAge;
    private final Copy copy;
    private final Follower follower;
    private volatile @Nullable StrictLease lease;
    /** When this client last wrote something that the copy may lack. */
    private volatile long wroteAt;

    private Mirror(Core core, ByteString prefix, CacheOptions options, Copy copy) {
        this.core = core;
        this.prefix = prefix;
        this.options = options;
        maxAge = options.isStrict() ? 0 : options.validity().toNanos();
        this.copy = copy;
        follower = new Follower(core, KeyRange.prefix(prefix), copy);
    }

    public static CompletableFuture<Mirror> open(Core core, ByteString prefix, CacheOptions options) {
        KeyRange all = KeyRange.prefix(prefix);
        return open(core, prefix, options, options.maxKeys() == 0 ? new WholeCopy(core, all) : new PartialCopy(core.store, all, options));
    }

    static CompletableFuture<Mirror> open(Core core, ByteString prefix, CacheOptions options, Copy copy) {
        Mirror mirror = new Mirror(core, prefix, options, copy);
        Futures.always(mirror.closed, core.loop.onClose(mirror::close)::close);
        Futures.always(mirror.closed, core.loop.onRepair(mirror::repair)::close);
        CompletableFuture<Mirror> opened = mirror.start().thenApply(done -> mirror);
        Futures.onFailure(opened, error -> mirror.close());
        return opened;
    }

    private CompletableFuture<Void> start() {
        // A full store grants no lease, but still answers reads.
        CompletableFuture<Void> granted = !options.isStrict() ? Futures.done() : Futures.recover(grant(), StoreFullException.class, e -> {
            grantLater();
            return Futures.done();
        });
        // Two successive refreshes may fail before readers must wait.
        long pause = maxAge == 0 ? REFRESH_PAUSE_MAX : Math.min(Math.max(maxAge / 3, REFRESH_PAUSE_MIN), REFRESH_PAUSE_MAX);
        return granted.thenCompose(done -> follower.start(pause));
    }

    private CompletableFuture<Void> grant() {
        return StrictLease.grant(core, follower, prefix, options.validity()).thenAccept(granted -> {
            if (needsLease()) {
                lease = granted;
                granted.ended.thenRun(this::grantLater);
            } else {
                granted.release();
            }
        });
    }

    private boolean needsLease() {
        StrictLease current = lease;
        return options.isStrict() && !closed.isDone() && (current == null || current.ended.isDone());
    }

    /** An event may be half applied, or a grant may be lost. A new lease counts only after the copy was loaded again. */
    private void repair() {
        StrictLease current = lease;
        if (needsLease()) {
            grantLater();
        } else if (current != null) {
            current.release();
        }
    }

    private void grantLater() {
        if (!closed.isDone()) {
            core.loop.log.warn("the strict cache of " + Arguments.quote(prefix) + " has no lease, and asks the cluster until it gets one");
            Set<Class<?>> reported = new HashSet<>();
            core.loop.after(Loop.RETRY_PAUSE, () -> core.loop.retry(() -> needsLease() ? grant() : Futures.done(), error -> {
                if (reported.add(error.getClass())) {
                    core.loop.log.warn("the strict cache of " + Arguments.quote(prefix) + " cannot get a lease: " + error.getMessage());
                }
                return true;
            }, GRANT_PAUSE).thenRun(follower::reload));
        }
    }

    /** Returns the keys of a range, or null if that needs {@link #read}. Any thread may call this. */
    public @Nullable List<KeyValue> peek(KeyRange keyRange) {
        List<KeyValue> found = isUsable() ? copy.peek(keyRange) : null;
        // Closing empties the copy, so this check comes last.
        return closed.isDone() ? null : found;
    }

    public CompletableFuture<List<KeyValue>> read(KeyRange keyRange) {
        if (closed.isDone() || isUsable()) {
            return readCopy(keyRange);
        } else if (options.isStrict()) {
            return core.store.load(keyRange.range()).thenApply(RangeResponse::getKvsList);
        }
        return follower.refresh().thenCompose(done -> readCopy(keyRange));
    }

    private CompletableFuture<List<KeyValue>> readCopy(KeyRange keyRange) {
        return closed.isDone() ? Futures.failed(closedError()) : copy.read(keyRange);
    }

    ClosedException closedError() {
        return new ClosedException("the cache of " + Arguments.quote(prefix) + " is closed; open a new one");
    }

    /** Returns whether the copy may answer now. Any thread may call this. */
    boolean isUsable() {
        if (options.isStrict()) {
            StrictLease current = lease;
            return current != null && current.isValid();
        }
        return follower.askedAt() > wroteAt && age() < maxAge - maxAge / 100;
    }

    /** Makes later reads of a key see all that has happened to it so far. */
    public void invalidate(ByteString key) {
        if (key.startsWith(prefix) && !copy.forget(key)) {
            wroteAt = Clock.now();
        }
    }

    /** Any thread may call this. */
    public long age() {
        long askedAt = follower.askedAt();
        return options.isStrict() ? 0 : Clock.now() - askedAt;
    }

    /** Any thread may call this. */
    int size() {
        return copy.size();
    }

    /** It never fails: after an error, the release continues in the background. */
    public CompletableFuture<Void> close() {
        closed.complete(null);
        StrictLease current = lease;
        CompletableFuture<Void> released = current == null ? Futures.done() : current.release();
        follower.close();
        return core.loop.atMost(core.cluster.timeout, released);
    }
}
