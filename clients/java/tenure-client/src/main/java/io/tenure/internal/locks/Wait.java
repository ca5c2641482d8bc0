package io.tenure.internal.locks;

import static io.tenure.internal.runtime.Clock.SECOND;
import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.RangeRequest;
import io.tenure.etcd.RequestOp;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.keys.Span;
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
    private final Patience patience;
    private final boolean mayYield;
    private final CompletableFuture<Void> holds = new CompletableFuture<>();
    private boolean hasWaited;

    Wait(Claim claim, Patience patience, boolean mayYield) {
        this.claim = claim;
        this.patience = patience;
        this.mayYield = mayYield;
        core = claim.core;
        claim.hold.untilEnd(holds, () -> holds.completeExceptionally(claim.hold.error()));
    }

    CompletableFuture<Void> from(Standing standing) {
        proceed(completedFuture(standing));
        return holds;
    }

    CompletableFuture<Void> fromNow() {
        proceed(look());
        return holds;
    }

    private CompletableFuture<Standing> look() {
        return patience.persist(claim.hold::check, claim::look);
    }

    private void proceed(CompletableFuture<Standing> next) {
        Futures.when(next, standing -> {
            if (standing.obstacles.isEmpty()) {
                take();
                return;
            }
            patience.blocked(() -> Queues.blockedBy(standing.name, standing.obstacles.get(0)));
            claim.hold.check();
            proceed(yieldToSuccessor(standing).thenCompose(stays -> lookAgain(standing)));
        }, holds::completeExceptionally);
    }

    /** Most waits for a busy lock are short. These need one request, instead of a watch and a read. */
    private CompletableFuture<Standing> lookAgain(Standing standing) {
        boolean isShort = !hasWaited && claim.spec.isExclusive();
        hasWaited = true;
        return isShort ? patience.persist(claim.hold::check, () -> claim.lookSoon(standing)) : change(standing).thenCompose(done -> look());
    }

    private void take() {
        claim.hold.check();
        if (hasWaited && claim.spec.permits > 0) {
            // Waiters of older Rust clients watch for this write. The permit does not depend on it.
            claim.ifThere(claim.keys.stream().map(Ops::touch).collect(Collectors.toList()));
        }
        holds.complete(null);
    }

    /** A holder that chooses a successor also writes its own key. Each waiter before the successor sees that key in turn. */
    private CompletableFuture<Void> yieldToSuccessor(Standing standing) {
        if (!mayYield || standing.obstacles.get(0).getModRevision() <= claim.token) {
            return Futures.done();
        }
        RangeRequest.Builder successor = Span.of(Queues.successorKey(standing.name)).range();
        // A user may have only the prefix NAME/.
        return Errors.ignoreDenial(patience.persist(claim.hold::check, () -> core.store.read(successor)).thenAccept(found -> {
            if (Queues.numberIn(found.getKvsList()) > claim.token) {
                throw new PassedOver();
            }
        }));
    }

    private CompletableFuture<Void> change(Standing standing) {
        CompletableFuture<Void> changed = new CompletableFuture<>();
        long clusterId = claim.owner.clusterId;
        Set<ByteString> keys = keysOf(standing.obstacles);
        Span span = keys.size() == 1 ? Span.of(keys.iterator().next()) : Queues.span(standing.name);
        core.watches.signal(span, clusterId, standing.revision, event -> keys.contains(event.getKv().getKey()), changed);
        if (claim.spec.permits > 0) {
            core.watches.signal(Span.of(standing.name), clusterId, standing.revision, event -> true, changed);
        }
        claim.hold.untilEnd(changed, () -> changed.complete(null));
        poll(standing, span, changed);
        return changed;
    }

    /** Finds a change that a silent watch has not reported. It reads no values, and leaves errors to the next round. */
    private void poll(Standing standing, Span span, CompletableFuture<Void> changed) {
        core.loop.unless(changed, POLL_INTERVAL_MIN + ThreadLocalRandom.current().nextLong(SECOND), () -> {
            List<RequestOp> reads = new ArrayList<>();
            reads.add(Ops.read(span.range().setKeysOnly(true).setMaxCreateRevision(claim.token).setMaxModRevision(standing.revision)));
            if (claim.spec.permits > 0) {
                reads.add(Ops.read(Span.of(standing.name).range().setMinModRevision(standing.revision + 1)));
            }
            Futures.always(claim.ifThere(reads).thenAccept(response -> {
                boolean isResized = claim.spec.permits > 0 && !Ops.found(response, 1).isEmpty();
                if (isResized || !keysOf(Ops.found(response, 0)).containsAll(keysOf(standing.obstacles))) {
                    changed.complete(null);
                }
            }), () -> poll(standing, span, changed));
        });
    }

    private static Set<ByteString> keysOf(List<KeyValue> claims) {
        return claims.stream().map(KeyValue::getKey).collect(Collectors.toSet());
    }
}
