package io.tenure.internal.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.StoreFullException;
import io.tenure.Subscription;
import io.tenure.cache.CacheOptions;
import io.tenure.etcd.Compare;
import io.tenure.etcd.TxnRequest;
import io.tenure.etcd.TxnResponse;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.HeldLease;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/**
 * Reads and writes the entries of one of the {@link SharedCaches}, under the conditions of {@link Changes}. Any thread may call the public
 * methods. Where a key may be null, that stands for all entries.
 */
public final class SharedCache {
    /** How often a waiter reads its key while it has no strict cache to wake it. */
    private static final long POLL_PAUSE = 100 * Clock.MILLISECOND;

    private final SharedCaches caches;
    private final Core core;
    private final Changes changes;
    private final String name;
    private final long ttlMillis;
    private final PartialCopy copy;
    private final StoredEntries stored;
    /** The marks that are being written. There is at most one for each caller. */
    private final Map<String, CompletableFuture<?>> marking = new HashMap<>();
    /** A change has failed, so the cluster may have an old value. */
    private boolean needsClear;
    private long failedChangeCount;

    /** The name must not have a slash. */
    public SharedCache(SharedCaches caches, String name, Duration ttl, CacheOptions limits) {
        this.caches = caches;
        this.name = name;
        core = caches.core;
        changes = caches.changes;
        ttlMillis = Arguments.ttlMillis(ttl);
        copy = caches.copy.addPart(range(null), limits);
        stored = new StoredEntries(core.revoker, copy, limits);
        core.loop.onRepair(marking::clear);
    }

    public CompletableFuture<Lookup> read(String key) {
        return unlessBypassed(() -> readInSameHistory(key));
    }

    private CompletableFuture<Lookup> readInSameHistory(String key) {
        SharedHistory history = caches.history;
        String before = history.id;
        return lookUp(key).thenCompose(found -> found.kv == null ? completedFuture(found)
                : history.check().thenCompose(done -> history.id.equals(before) ? completedFuture(found) : readInSameHistory(key)));
    }

    private CompletableFuture<Lookup> lookUp(String key) {
        Mirror mirror = caches.mirror;
        if (mirror == null || !mirror.isUsable()) {
            return core.store.get(range(key).key).thenApply(kv -> new Lookup(kv, null, null));
        }
        PartialCopy.Slot slot = copy.slot(range(key).key);
        return slot.found.thenApply(found -> new Lookup(found.isEmpty() ? null : found.get(0), slot, mirror));
    }

    /** Completes when the key may have changed, or after a while, so that the next read notices an outage. */
    public CompletableFuture<Void> awaitChange(Lookup seen) {
        PartialCopy.Slot slot = seen.slot;
        return core.loop.submit(() -> slot == null
                ? core.loop.atMost(POLL_PAUSE, new CompletableFuture<>()) : core.loop.atMost(Clock.SECOND, slot.dropped));
    }

    public CompletableFuture<Boolean> isUnchanged(String key, Version since) {
        return unlessBypassed(() -> core.store.commit(changes.ifUnchanged(groups(key), since).build())
                .thenApply(TxnResponse::getSucceeded));
    }

    /**
     * Marks a key as being loaded, as {@link Fill} does. If the result is present, the caller loads, and closes it afterwards. Otherwise,
     * the caller reads again. All callers load a key that has a guard, because none of them can store it.
     */
    public CompletableFuture<Optional<Subscription>> mark(String key, Lookup seen) {
        return unlessBypassed(() -> {
            CompletableFuture<?> other = marking.get(key);
            if (other != null) {
                return other.thenApply(done -> Optional.empty());
            }
            CompletableFuture<Optional<Subscription>> marked = core.grants.grant(Fill.FILLER).thenCompose(own -> writeMark(key, seen, own));
            marking.put(key, marked);
            Futures.always(marked, () -> marking.remove(key));
            return marked;
        });
    }

    private CompletableFuture<Optional<Subscription>> writeMark(String key, Lookup seen, HeldLease lease) {
        ByteString full = range(key).key;
        Subscription release = () -> core.loop.execute(() -> core.grants.release(lease, ""));
        TxnRequest conditions = changes.ifUnguarded(groups(key), 0).toBuilder().addCompare(isAs(key, seen)).build();
        CompletableFuture<TxnResponse> written =
                caches.entries.put(Entries.of(full, Fill.MARK).toBuilder().setLease(lease.id).build(), 0, conditions);
        Futures.onFailure(written, error -> release.close());
        return written.thenApply(done -> {
            changes.advance(done.getHeader().getRevision());
            if (done.getSucceeded() || changes.removeAbandonedGuards(groups(key), done)) {
                return Optional.of(release);
            }
            release.close();
            return Optional.empty();
        });
    }

    /** Stores the result of a load, unless the key has changed since a version. */
    public CompletableFuture<Boolean> fill(String key, byte[] value, Version since) {
        return unlessBypassed(() -> store(key, value, changes.ifUnchanged(groups(key), since), 0));
    }

    /** Deletes entries, and keeps them out of the cache until {@link #change} is called with the same guards. */
    public CompletableFuture<Void> guard(@Nullable String key, Guards guards) {
        return core.loop.submit(() -> evenIfFull(key,
                guards.grant().thenCompose(done -> remove(key, changes.guard(Changes.group(name, key), guards.writer)))));
    }

    /**
     * Replaces or deletes entries, and discards their running loads. If the key has changed since the version, nobody knows which value is
     * newer, so it deletes the entry. After a failure, it clears the cache as soon as possible.
     */
    public CompletableFuture<Void> change(@Nullable String key, byte @Nullable [] value, Version since, @Nullable Guards guards) {
        return core.loop.submit(() -> {
            long writer = guards == null ? 0 : guards.writer;
            TxnRequest stamp = changes.stamp(Changes.group(name, key), writer);
            CompletableFuture<Boolean> put = key == null || value == null || caches.isUnreachable ? completedFuture(false)
                    : reporting(store(key, value, changes.ifUnchanged(groups(key), since).mergeFrom(stamp), writer));
            return put.exceptionally(error -> false)
                    .thenCompose(isStored -> isStored ? Futures.done() : evenIfFull(key, remove(key, stamp)))
                    .whenComplete((done, error) -> {
                        if (error != null) {
                            clearLater();
                        }
                    });
        });
    }

    /** Stores a value whatever has happened to its key, and discards the running loads. If that fails, it deletes the entry and fails. */
    public CompletableFuture<Void> put(String key, byte[] value, @Nullable Guards guards) {
        return core.loop.submit(() -> {
            TxnRequest stamp = changes.stamp(Changes.group(name, key), guards == null ? 0 : guards.writer);
            CompletableFuture<Void> put = reporting(write(key, value, stamp.toBuilder())).thenCompose(done -> Futures.done());
            Futures.onFailure(put, error -> {
                if (!(error instanceof StoreFullException)) {
                    clearLater();
                }
            });
            return Futures.recover(put, StoreFullException.class,
                    full -> change(key, null, Version.UNKNOWN, guards).thenCompose(done -> Futures.failed(full)));
        });
    }

    /** Stores a value if the entry is still as a read has found it, and then discards the running loads. */
    public CompletableFuture<Boolean> replace(String key, Lookup seen, byte[] value) {
        return unlessBypassed(() -> write(key, value, changes.stamp(Changes.group(name, key), 0).toBuilder().addCompare(isAs(key, seen)))
                .thenApply(TxnResponse::getSucceeded));
    }

    private Compare isAs(String key, Lookup seen) {
        return Ops.modifiedAt(range(key).key, seen.kv == null ? 0 : seen.kv.getModRevision());
    }

    private CompletableFuture<Boolean> store(String key, byte[] value, TxnRequest.Builder txn, long writer) {
        return write(key, value, txn.mergeFrom(changes.ifUnguarded(groups(key), writer))).thenApply(done -> {
            if (!done.getSucceeded()) {
                changes.removeAbandonedGuards(groups(key), done);
            }
            return done.getSucceeded();
        });
    }

    private CompletableFuture<TxnResponse> write(String key, byte[] value, TxnRequest.Builder txn) {
        ByteString full = range(key).key;
        txn.addSuccess(Entries.readLease(full));
        long sentAt = Clock.now();
        return caches.entries.put(Entries.of(full, ByteString.copyFrom(value)), ttlMillis, txn.build()).thenApply(done -> {
            changes.advance(done.getHeader().getRevision());
            if (done.getSucceeded()) {
                caches.reportSuccess();
                stored.add(Ops.found(done, done.getResponsesCount() - 1).get(0), (long) full.size() + value.length, sentAt);
            }
            return done;
        });
    }

    private CompletableFuture<Void> remove(@Nullable String key, TxnRequest rest) {
        return caches.entries.remove(range(key), rest).thenAccept(done -> changes.advance(done.getHeader().getRevision()));
    }

    private CompletableFuture<Void> evenIfFull(@Nullable String key, CompletableFuture<Void> removal) {
        return Futures.recover(removal, StoreFullException.class, full -> remove(key, changes.endEpoch()));
    }

    private void clearLater() {
        failedChangeCount++;
        if (!needsClear) {
            needsClear = true;
            copy.clear();
            core.loop.log.warn("a change of the cache " + Arguments.quote(name) + " has failed; it is cleared once the cluster answers");
            core.loop.retry(this::clear, error -> !caches.isClosed, POLL_PAUSE);
        }
    }

    private CompletableFuture<Void> clear() {
        long covered = failedChangeCount;
        return evenIfFull(null, remove(null, changes.stamp(Changes.group(name, null), 0))).thenCompose(done -> {
            needsClear = failedChangeCount > covered;
            return needsClear ? clear() : Futures.done();
        });
    }

    /** For calls whose failure only causes a load. Their errors are logged here. */
    private <T> CompletableFuture<T> unlessBypassed(Supplier<CompletableFuture<T>> call) {
        return core.loop.submit(() -> caches.isUnreachable || needsClear ? Futures.failed(SharedCaches.bypassed()) : reporting(call.get()));
    }

    private <T> CompletableFuture<T> reporting(CompletableFuture<T> call) {
        Futures.onFailure(call, caches::report);
        return call;
    }

    private List<String> groups(String key) {
        return Arrays.asList(Changes.group(name, key), Changes.group(name, null));
    }

    private KeyRange range(@Nullable String key) {
        String values = caches.values + name + "/";
        return key == null ? KeyRange.prefix(Arguments.key(values)) : KeyRange.of(Arguments.key(values + key));
    }
}
