package io.tenure.internal.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.NotFoundException;
import io.tenure.UnavailableException;
import io.tenure.UnknownOutcomeException;
import io.tenure.cache.ExpiringMap;
import io.tenure.etcd.Compare;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.PutRequest;
import io.tenure.etcd.RangeRequest;
import io.tenure.etcd.RequestOp;
import io.tenure.etcd.TxnRequest;
import io.tenure.etcd.TxnResponse;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.LeaseCalls;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.v1.KeepAliveRequest;
import io.tenure.v1.ListRequest;
import io.tenure.v1.NewLease;
import io.tenure.v1.State;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashSet;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.LongFunction;

/** Writes keys that have a lease each. It revokes the leases that lose their key, and tells the caches of this client about each write. */
final class Entries {
    private final Core core;
    private final Set<Mirror> mirrors = new HashSet<>();

    Entries(Core core) {
        this.core = core;
    }

    static PutRequest of(ByteString key, ByteString value) {
        return PutRequest.newBuilder().setKey(key).setValue(value).build();
    }

    void register(Mirror mirror) {
        mirrors.add(mirror);
        Futures.always(mirror.closed, () -> mirrors.remove(mirror));
    }

    /** Returns whether the conditions held. With a TTL of 0, it grants no lease. */
    CompletableFuture<Boolean> put(PutRequest put, long ttlMillis, Compare... conditions) {
        return put(put, ttlMillis, onlyIf(conditions)).thenApply(TxnResponse::getSucceeded);
    }

    /** Adds the put to a transaction, which has the conditions and any other operations. */
    CompletableFuture<TxnResponse> put(PutRequest put, long ttlMillis, TxnRequest rest) {
        if (ttlMillis == 0) {
            return write(put.getKey(), Ops.put(put.toBuilder()), rest);
        }
        // A short lease can expire before the write arrives.
        long end = Clock.now() + core.cluster.timeout;
        CompletableFuture<TxnResponse> written = core.loop.retry(
                () -> putOnNewLease(put, ttlMillis, rest), error -> error instanceof NotFoundException && Clock.now() < end);
        return Futures.recover(written, NotFoundException.class, error -> Futures.failed(
                new UnavailableException("the TTL of " + ttlMillis + " ms ran out before the entry was written; use a longer one")));
    }

    private CompletableFuture<TxnResponse> putOnNewLease(PutRequest put, long ttlMillis, TxnRequest rest) {
        long id = EntryLeases.newId(put.getKey());
        NewLease.Builder lease = NewLease.newBuilder().setId(id).setTtlMs(ttlMillis).setHolder(core.holder).setForget(true);
        RequestOp op = Ops.put(put.toBuilder().setLease(id));
        return core.calls.grantDetached(lease).thenCompose(granted -> write(put.getKey(), op, rest).whenComplete((done, error) -> {
            boolean mayBeInUse = error == null ? done.getSucceeded() : Futures.unwrap(error) instanceof UnknownOutcomeException;
            if (!mayBeInUse) {
                core.revoker.release(id, "", "");
            }
        }));
    }

    CompletableFuture<Boolean> remove(ByteString key, Compare condition) {
        return remove(KeyRange.of(key), onlyIf(condition)).thenApply(TxnResponse::getSucceeded);
    }

    /** After the removal of a prefix, the leases of its keys stay until they expire. */
    CompletableFuture<TxnResponse> remove(KeyRange keyRange, TxnRequest rest) {
        return write(keyRange.key, Ops.delete(keyRange), rest);
    }

    /** With this order, the response has the lease without the value. The cluster keeps it for repeats, so it should be small. */
    static RequestOp readLease(ByteString key) {
        return Ops.read(KeyRange.of(key).range().setKeysOnly(true).setSortTarget(RangeRequest.SortTarget.VALUE));
    }

    private static TxnRequest onlyIf(Compare... conditions) {
        return TxnRequest.newBuilder().addAllCompare(Arrays.asList(conditions)).build();
    }

    private CompletableFuture<TxnResponse> write(ByteString key, RequestOp op, TxnRequest rest) {
        TxnRequest txn = Ops.all(readLease(key), op).toBuilder().mergeFrom(rest).build();
        // A failed condition also invalidates the key, because the caller may have taken it from a cache.
        return core.store.commit(txn).whenComplete((done, error) -> mirrors.forEach(mirror -> mirror.invalidate(key))).thenApply(done -> {
            if (done.getSucceeded() && !op.getRequestPut().getIgnoreLease()) {
                for (KeyValue old : Ops.found(done, 0)) {
                    if (old.getLease() != op.getRequestPut().getLease() && EntryLeases.belongsTo(key, old.getLease())) {
                        core.revoker.release(old.getLease(), "", "");
                    }
                }
            }
            return done;
        });
    }

    CompletableFuture<Optional<Duration>> remaining(ByteString key) {
        return askLease(key, 0, ExpiringMap.NO_EXPIRY, id -> core.calls.list(ListRequest.newBuilder().addIds(id).build())
                .thenApply(found -> found.getLeasesList().stream().findAny().map(lease -> Duration.ofMillis(lease.getRemainingMs()))));
    }

    CompletableFuture<Boolean> touch(ByteString key) {
        return askLease(key, 0, true, id -> core.calls.renew(KeepAliveRequest.newBuilder().addIds(id).build(), 0).thenApply(answer -> {
            if (answer.response.getRefusedCount() > 0) {
                throw LeaseCalls.renewalRefused();
            }
            boolean hasEnded = answer.response.getExceptionsList().stream().anyMatch(lease -> lease.getState() == State.STATE_UNSPECIFIED);
            return hasEnded ? Optional.empty() : Optional.of(true);
        })).thenApply(Optional::isPresent);
    }

    /** Returns nothing if the key is missing. If its lease has ended, it starts again, because the key may have a new one. */
    private <T> CompletableFuture<Optional<T>> askLease(
            ByteString key, long endedId, T withoutLease, LongFunction<CompletableFuture<Optional<T>>> ask) {
        return core.store.get(key).thenCompose(kv -> {
            if (kv != null && kv.getLease() == 0) {
                return completedFuture(Optional.of(withoutLease));
            } else if (kv == null || kv.getLease() == endedId) {
                return completedFuture(Optional.empty());
            }
            long id = kv.getLease();
            return ask.apply(id).thenCompose(answer -> answer.isPresent() ? completedFuture(answer) : askLease(key, id, withoutLease, ask));
        });
    }
}
