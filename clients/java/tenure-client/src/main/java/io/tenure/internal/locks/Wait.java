package io.tenure.internal.locks;

import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.RangeRequest;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.keys.Span;
import io.tenure.internal.leases.Core;
import io.tenure.internal.net.Errors;
import io.tenure.internal.runtime.Futures;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;

/** Waits until a claim holds its lock. It stops when the hold of the claim ends. */
final class Wait {
    /** The holder has chosen a later claim as its successor, so this caller must queue again. */
    static final class PassedOver extends RuntimeException {
        private static final long serialVersionUID = 1L;
    }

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
        Set<ByteString> keys = standing.obstacles.stream().map(KeyValue::getKey).collect(Collectors.toSet());
        Span span = keys.size() == 1 ? Span.of(keys.iterator().next()) : Queues.span(standing.name);
        core.watches.signal(span, clusterId, standing.revision, event -> keys.contains(event.getKv().getKey()), changed);
        if (claim.spec.permits > 0) {
            core.watches.signal(Span.of(standing.name), clusterId, standing.revision, event -> true, changed);
        }
        claim.hold.untilEnd(changed, () -> changed.complete(null));
        return changed;
    }
}
