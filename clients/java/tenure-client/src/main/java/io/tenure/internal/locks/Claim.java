package io.tenure.internal.locks;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.LeaseLostException;
import io.tenure.Loss;
import io.tenure.NotFoundException;
import io.tenure.etcd.Event;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.RequestOp;
import io.tenure.etcd.TxnRequest;
import io.tenure.etcd.TxnResponse;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.HeldLease;
import io.tenure.internal.leases.Hold;
import io.tenure.internal.net.Attempt;
import io.tenure.internal.net.Errors;
import io.tenure.internal.net.PendingAttempts;
import io.tenure.internal.net.Rpc;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.v1.KeyChange;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import java.util.function.IntToLongFunction;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/**
 * Creates, reads and deletes a claim: one caller's entry in the queue of a lock, stored as the key NAME/LEASE. The create revision of the
 * key orders the queue, and is the fencing token. A lock with several names has one key in each queue, all with the same token.
 */
final class Claim {
    /** Most claims are released before they are watched. The watch misses nothing, because it starts in the past. */
    private static final long GUARD_DELAY = 50 * MILLISECOND;
    private static final long GUARD_PAUSE = 500 * MILLISECOND;
    /** Longer waits use a watch, which needs no stream of its own, and moves off a hung member. */
    private static final int SHORT_WAIT_MS = 100;

    final Core core;
    /** The lease of the keys: the session, or a child of it. */
    final HeldLease owner;
    final LockSpec spec;
    final Hold hold;
    final List<ByteString> keys;
    /** Counts the requests to enter. */
    final PendingAttempts entries = new PendingAttempts();
    /** The create revision of the keys, or 0 while that is unknown. */
    long token;
    /** How many permits were left for later claims when this one entered. */
    long freePermitCount;
    /** Says that no other key was in the queues when this claim entered. It is false if that is unknown. */
    boolean enteredAlone;
    /** Is set when the claim is upgraded or passed to another thread. {@link LockHistory} then cannot tell who has used the lock. */
    final AtomicBoolean mayHideOtherHolders = new AtomicBoolean();

    private final boolean entersWithId;
    private boolean wasTurnedAway;

    Claim(Core core, HeldLease owner, LockSpec spec, Hold hold, boolean entersWithId) {
        this.core = core;
        this.owner = owner;
        this.spec = spec;
        this.hold = hold;
        this.entersWithId = entersWithId;
        keys = spec.names.stream().map(name -> Queues.claimKey(name, owner.id)).collect(Collectors.toList());
    }

    /**
     * Creates the keys unless they exist.
     *
     * @param permits has the number of permits for each name, or zeros
     * @param onlyIfEmpty fails instead of queuing. Callers that try again and again would otherwise keep the queue from ever being empty.
     */
    CompletableFuture<QueuePosition> enter(List<Long> permits, boolean onlyIfEmpty) {
        freePermitCount = Collections.min(permits) - 1;
        TxnRequest.Builder txn = TxnRequest.newBuilder();
        for (int i = 0; i < keys.size(); i++) {
            ByteString name = spec.names.get(i);
            txn.addCompare(Ops.createdAt(onlyIfEmpty ? Queues.keyRange(name) : KeyRange.of(keys.get(i)), 0));
            txn.addSuccess(Queues.readLatest(name, 0, 1));
            if (onlyIfEmpty) {
                txn.addFailure(Queues.readLatest(name, 0, Math.max(permits.get(i), 1)));
            }
        }
        keys.forEach(key -> txn.addSuccess(Ops.put(key, spec.value, owner.id)).addFailure(Ops.read(key)));
        return Futures.recover(sendEntry(txn.build()), NotFoundException.class, error -> {
            owner.hold.lose(Loss.Kind.LEASE_ENDED);
            throw gone();
        }).thenCompose(response -> {
            if (!response.getSucceeded()) {
                return enterAfterRefusal(permits, response);
            }
            token = response.getHeader().getRevision();
            enteredAlone = foundNoKeys(response);
            return positionFromLatest(response);
        });
    }

    private CompletableFuture<TxnResponse> sendEntry(TxnRequest txn) {
        if (!entersWithId) {
            return core.cluster.call(entries.track(attempt(txn)));
        }
        return core.cluster.callWithId(Clock.FOREVER, id -> entries.track(
                inOwnCluster(connection -> connection.send(Rpc.TXN.withWriteId(id), txn, core.cluster.timeout)), !id.isEmpty()));
    }

    private CompletableFuture<QueuePosition> enterAfterRefusal(List<Long> permits, TxnResponse response) {
        List<KeyValue> own = new ArrayList<>();
        for (int i = 0; i < keys.size(); i++) {
            own.addAll(Ops.found(response, response.getResponsesCount() - keys.size() + i));
        }
        if (own.size() == keys.size() && own.stream().allMatch(kv -> isAsEntered(kv, own.get(0).getCreateRevision()))) {
            // An earlier attempt has created the keys.
            token = own.get(0).getCreateRevision();
            return readPosition();
        } else if (!own.isEmpty()) {
            // They are left from another call. Later claims may hold the lock because of their kind, so they must not change in place.
            return deleteAll(own).thenCompose(deleted -> enter(permits, false));
        }
        QueuePosition blocked = firstBlocker(response);
        if (blocked == null && spec.permits > 0) {
            blocked = positionAmongPermits(response, permits::get);
        }
        if (blocked == null || blocked.blockers.isEmpty()) {
            return enter(permits, false);
        }
        wasTurnedAway = entries.sentCount() == 1;
        throw Errors.heldBy("someone else", blocked.name);
    }

    private boolean isAsEntered(KeyValue kv, long revision) {
        return kv.getValue().equals(spec.value) && kv.getLease() == owner.id && kv.getCreateRevision() == revision;
    }

    /** Reads what is ahead now. */
    CompletableFuture<QueuePosition> readPosition() {
        return spec.isExclusive() ? ifClaimExists(readAhead(1)).thenCompose(this::positionFromLatest) : readWholeQueue();
    }

    /** Reads what is ahead of an exclusive claim when its blocker changes, or after a short time. It can return the same position. */
    CompletableFuture<QueuePosition> readPositionSoon(QueuePosition known) {
        KeyChange change = KeyChange.newBuilder()
                .setKey(known.blockers.get(0).getKey()).setRevision(known.revision).setTimeoutMs(SHORT_WAIT_MS).build();
        return core.cluster.tryReadAfter(change, ifClaimExists().addAllSuccess(readAhead(1)).build()).thenCompose(read -> read
                .filter(response -> response.getHeader().getClusterId() == owner.clusterId)
                .map(response -> positionFromLatest(unlessGone(response)))
                .orElse(completedFuture(known)));
    }

    /** The nearest key of each queue is enough, unless it is no claim, or can hold the lock together with this claim. */
    private CompletableFuture<QueuePosition> positionFromLatest(TxnResponse response) {
        QueuePosition blocked = firstBlocker(response);
        if (blocked != null) {
            return completedFuture(blocked);
        }
        if (foundNoKeys(response)) {
            return completedFuture(holding(response));
        }
        return spec.isShared() ? positionAmongReaders() : readWholeQueue();
    }

    private static boolean foundNoKeys(TxnResponse response) {
        return response.getResponsesList().stream().allMatch(op -> op.getResponseRange().getKvsCount() == 0);
    }

    /** Usually, all claims are shared. The server can check that, so that N readers do not each read N keys. */
    private CompletableFuture<QueuePosition> positionAmongReaders() {
        TxnRequest.Builder txn = ifClaimExists().addSuccess(linearizingRead());
        spec.names.forEach(name -> txn.addCompare(Ops.allHaveValue(Queues.keyRange(name), spec.value)));
        return core.cluster.call(attempt(txn.build()))
                .thenCompose(response -> response.getSucceeded() ? completedFuture(holding(response)) : readWholeQueue());
    }

    /** Without a read, a transaction that only compares would not be linearizable. */
    private RequestOp linearizingRead() {
        return Ops.read(KeyRange.of(keys.get(0)).range().setCountOnly(true));
    }

    private CompletableFuture<QueuePosition> readWholeQueue() {
        List<RequestOp> reads = readAhead(0);
        if (spec.isResizable()) {
            spec.names.forEach(name -> reads.add(Ops.read(name)));
        }
        return ifClaimExists(reads).thenApply(response -> {
            QueuePosition blocked = firstBlocker(response);
            IntToLongFunction permits =
                    i -> spec.isEphemeral ? spec.permits : Math.max(Queues.numberIn(Ops.found(response, keys.size() + i)), 1);
            return blocked != null ? blocked : spec.permits > 0 ? positionAmongPermits(response, permits) : holding(response);
        });
    }

    private List<RequestOp> readAhead(long limit) {
        return spec.names.stream().map(name -> Queues.readLatest(name, token - 1, limit)).collect(Collectors.toCollection(ArrayList::new));
    }

    private @Nullable QueuePosition firstBlocker(TxnResponse response) {
        for (int i = 0; i < keys.size(); i++) {
            for (KeyValue kv : Ops.found(response, i)) {
                if (Queues.isClaim(spec.names.get(i), kv) && (spec.isExclusive() || !kv.getValue().equals(spec.value))) {
                    return new QueuePosition(response.getHeader().getRevision(), spec.names.get(i), Collections.singletonList(kv));
                }
            }
        }
        return null;
    }

    /** The nearest claims may take all permits, until one of them leaves or the number changes. */
    private QueuePosition positionAmongPermits(TxnResponse response, IntToLongFunction permitsOfName) {
        for (int i = 0; i < keys.size(); i++) {
            ByteString name = spec.names.get(i);
            long permits = permitsOfName.applyAsLong(i);
            List<KeyValue> nearest =
                    Ops.found(response, i).stream().filter(kv -> Queues.isClaim(name, kv)).limit(permits).collect(Collectors.toList());
            freePermitCount = Math.min(freePermitCount, permits - nearest.size() - 1);
            if (nearest.size() == permits) {
                return new QueuePosition(response.getHeader().getRevision(), name, nearest);
            }
        }
        return holding(response);
    }

    private QueuePosition holding(TxnResponse response) {
        return new QueuePosition(response.getHeader().getRevision(), spec.name(), Collections.emptyList());
    }

    /** Loses the hold when one of the keys is deleted, or overwritten without its lease. */
    void guard() {
        core.loop.unless(hold.ended, GUARD_DELAY, () -> guardAfter(token));
    }

    private void guardAfter(long revision) {
        CompletableFuture<Void> suspicious = new CompletableFuture<>();
        for (ByteString key : keys) {
            core.watches.guard(KeyRange.of(key), owner.clusterId, revision, event -> {
                if (event.getType() == Event.EventType.DELETE || event.getKv().getLease() != owner.id) {
                    lose();
                }
                return false;
            }, suspicious);
        }
        hold.untilEnd(suspicious, () -> suspicious.complete(null));
        Futures.always(suspicious, this::guardAgain);
    }

    /** Continues after a watch that was compacted or refused. */
    private void guardAgain() {
        List<RequestOp> read = Collections.singletonList(linearizingRead());
        core.loop.unless(hold.ended, GUARD_PAUSE, () -> Futures.when(
                ifClaimExists(read), response -> guardAfter(response.getHeader().getRevision()), error -> guardAgain()));
    }

    /** Deletes the keys. The result is false if someone else has certainly deleted one of them. */
    CompletableFuture<Boolean> leave(PendingAttempts deletions) {
        if (token == 0) {
            return wasTurnedAway || entries.sentCount() == 0 ? completedFuture(true) : leaveWithoutToken();
        }
        TxnRequest.Builder txn = ifClaimExists();
        for (ByteString key : keys) {
            txn.addSuccess(Ops.delete(KeyRange.of(key)));
            if (keys.size() > 1) {
                txn.addFailure(Ops.nested(Ops.deleteIfCreatedAt(key, token)));
            }
        }
        return core.cluster.cleanUp(deletions.track(attempt(txn.build())))
                .thenApply(left -> left.getSucceeded() || deletions.sentCount() > 1);
    }

    private CompletableFuture<Boolean> leaveWithoutToken() {
        return core.cluster.call(attempt(Ops.all(keys.stream().map(Ops::read).toArray(RequestOp[]::new)))).thenCompose(response -> {
            List<KeyValue> own = new ArrayList<>();
            response.getResponsesList().forEach(op -> own.addAll(op.getResponseRange().getKvsList()));
            return deleteAll(own).thenApply(deleted -> true);
        });
    }

    private CompletableFuture<Void> deleteAll(List<KeyValue> own) {
        return Futures.all(own.stream()
                .map(kv -> core.cluster.call(attempt(Ops.deleteIfCreatedAt(kv.getKey(), kv.getCreateRevision()))))
                .collect(Collectors.toList()));
    }

    /** Runs operations that are safe to repeat, or fails if a key is gone. */
    CompletableFuture<TxnResponse> ifClaimExists(List<RequestOp> ops) {
        return core.cluster.call(attempt(ifClaimExists().addAllSuccess(ops).build())).thenApply(this::unlessGone);
    }

    private TxnRequest.Builder ifClaimExists() {
        TxnRequest.Builder txn = TxnRequest.newBuilder();
        keys.forEach(key -> txn.addCompare(Ops.createdAt(KeyRange.of(key), token)));
        return txn;
    }

    /** Sends a transaction of the program, which has an effect only while the keys exist. */
    CompletableFuture<TxnResponse> commit(TxnRequest txn) {
        return commit(txn, core.store::commit);
    }

    CompletableFuture<TxnResponse> commit(TxnRequest txn, Function<TxnRequest, CompletableFuture<TxnResponse>> send) {
        hold.check();
        return send.apply(ifClaimExists().addSuccess(Ops.nested(txn)).build()).thenApply(response -> {
            Errors.checkCluster(owner.clusterId, response.getHeader().getClusterId());
            return Ops.unnest(unlessGone(response));
        });
    }

    private TxnResponse unlessGone(TxnResponse response) {
        if (!response.getSucceeded()) {
            throw gone();
        }
        return response;
    }

    private LeaseLostException gone() {
        lose();
        return hold.error();
    }

    private void lose() {
        if (hold.lose(Loss.Kind.CLAIM_DELETED)) {
            core.renewer.renewSoon(owner);
        }
    }

    private Attempt<TxnResponse> attempt(TxnRequest txn) {
        return inOwnCluster(connection -> connection.transactions.send(txn, core.cluster.timeout));
    }

    private Attempt<TxnResponse> inOwnCluster(Attempt<TxnResponse> attempt) {
        return connection -> attempt.send(connection).thenApply(response -> {
            // After a restore into a new cluster, the deletion of a lost claim must still come to an end.
            if (owner.hold.isHeld()) {
                Errors.checkCluster(owner.clusterId, response.getHeader().getClusterId());
            }
            return response;
        });
    }
}
