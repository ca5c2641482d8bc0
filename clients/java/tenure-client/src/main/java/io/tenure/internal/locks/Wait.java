package io.tenure.internal.locks;

import static io.tenure.internal.runtime.Clock.SECOND;
import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.RangeRequest;
import io.tenure.etcd.RequestOp;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.leases.Core;
import io.tenure.internal.net.Errors;
import io.tenure.internal.runtime.Futures;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;
import java.util.stream.Collectors;

/** Waits until a claim holds its lock. It stops when the hold of the claim ends. */
final class Wait {
    /** The holder has chosen a later claim as its successor, so this caller must queue again. */
    static final class PassedOver extends RuntimeException {
        private static final long serialVersionUID = 1L;
    }

    private static final long POLL_INTERVAL_MIN = 4 * SECOND;

    private final Claim claim;
    private final Core core;
    private final AcquireTimeout acquireTimeout;
    private final boolean mayYield;
    private final CompletableFuture<Void> holds = new CompletableFuture<>();
    private boolean hasWaited;

    Wait(Claim claim, AcquireTimeout acquireTimeout, boolean mayYield) {
        this.claim = claim;
        this.acquireTimeout = acquireTimeout;
        this.mayYield = mayYield;
        core = claim.core;
        claim.hold.untilEnd(holds, () -> holds.completeExceptionally(claim.hold.error()));
    }

    CompletableFuture<Void> from(QueuePosition position) {
        proceed(completedFuture(position));
        return holds;
    }

    CompletableFuture<Void> fromNow() {
        proceed(readPosition());
        return holds;
    }

    private CompletableFuture<QueuePosition> readPosition() {
        return acquireTimeout.persist(claim.hold::check, claim::readPosition);
    }

    private void proceed(CompletableFuture<QueuePosition> next) {
        Futures.when(next, position -> {
            if (position.blockers.isEmpty()) {
                take();
                return;
            }
            acquireTimeout.blocked(() -> Errors.heldBy("someone else", position.name));
            claim.hold.check();
            proceed(yieldToSuccessor(position).thenCompose(stays -> readPositionAgain(position)));
        }, holds::completeExceptionally);
    }

    /** Most waits for a busy lock are short. These need one request, instead of a watch and a read. */
    private CompletableFuture<QueuePosition> readPositionAgain(QueuePosition position) {
        boolean isShort = !hasWaited && claim.spec.isExclusive();
        hasWaited = true;
        return isShort
                ? acquireTimeout.persist(claim.hold::check, () -> claim.readPositionSoon(position))
                : change(position).thenCompose(done -> readPosition());
    }

    private void take() {
        claim.hold.check();
        holds.complete(null);
    }

    /** A holder that chooses a successor also writes its own key. Each waiter before the successor sees that key in turn. */
    private CompletableFuture<Void> yieldToSuccessor(QueuePosition position) {
        if (!mayYield || position.blockers.get(0).getModRevision() <= claim.token) {
            return Futures.done();
        }
        RangeRequest.Builder successor = KeyRange.of(Queues.successorKey(position.name)).range();
        // A user may have only the prefix NAME/.
        return Errors.ignoreDenial(acquireTimeout.persist(claim.hold::check, () -> core.store.read(successor)).thenAccept(found -> {
            if (Queues.numberIn(found.getKvsList()) > claim.token) {
                throw new PassedOver();
            }
        }));
    }

    private CompletableFuture<Void> change(QueuePosition position) {
        CompletableFuture<Void> changed = new CompletableFuture<>();
        long clusterId = claim.owner.clusterId;
        Set<ByteString> keys = keysOf(position.blockers);
        KeyRange keyRange = keys.size() == 1 ? KeyRange.of(keys.iterator().next()) : Queues.keyRange(position.name);
        core.watches.signal(keyRange, clusterId, position.revision, event -> keys.contains(event.getKv().getKey()), changed);
        if (claim.spec.isResizable()) {
            core.watches.signal(KeyRange.of(position.name), clusterId, position.revision, event -> true, changed);
        }
        claim.hold.untilEnd(changed, () -> changed.complete(null));
        poll(position, keyRange, changed);
        return changed;
    }

    /** Finds a change that a silent watch has not reported. It reads no values, and leaves errors to the next round. */
    private void poll(QueuePosition position, KeyRange keyRange, CompletableFuture<Void> changed) {
        core.loop.unless(changed, POLL_INTERVAL_MIN + ThreadLocalRandom.current().nextLong(SECOND), () -> {
            if (core.cluster.hasHeartbeats()) {
                poll(position, keyRange, changed);
                return;
            }
            List<RequestOp> reads = new ArrayList<>();
            reads.add(Ops.read(keyRange.range().setKeysOnly(true).setMaxCreateRevision(claim.token).setMaxModRevision(position.revision)));
            if (claim.spec.isResizable()) {
                reads.add(Ops.read(KeyRange.of(position.name).range().setMinModRevision(position.revision + 1)));
            }
            Futures.always(claim.ifClaimExists(reads).thenAccept(response -> {
                boolean isResized = claim.spec.isResizable() && !Ops.found(response, 1).isEmpty();
                if (isResized || !keysOf(Ops.found(response, 0)).containsAll(keysOf(position.blockers))) {
                    changed.complete(null);
                }
            }), () -> poll(position, keyRange, changed));
        });
    }

    private static Set<ByteString> keysOf(List<KeyValue> claims) {
        return claims.stream().map(KeyValue::getKey).collect(Collectors.toSet());
    }
}
