package io.tenure.internal.services;

import static java.util.Objects.requireNonNull;
import static java.util.concurrent.CompletableFuture.completedFuture;

import io.tenure.Loss;
import io.tenure.TenureException;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.GrantSpec;
import io.tenure.internal.leases.HeldLease;
import io.tenure.internal.locks.Recovery;
import io.tenure.internal.runtime.Futures;
import io.tenure.services.DeregisteredException;
import io.tenure.v1.Lease;
import io.tenure.v1.ListRequest;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/** The lease of a registered instance. It is renewed in its grace period too, and forgotten when it has ended. */
final class InstanceLease {
    /** The owner of a lease acts on these reasons for its revocation. */
    static final String DEREGISTERED = "deregistered";
    static final String REPLACED = "replaced by a new registration";

    private final Core core;
    private final GrantSpec grantSpec;
    private final Consumer<RuntimeException> lost;
    private @Nullable HeldLease current;
    /** Completes after a loss of the current lease, when it is back or has ended. */
    private CompletableFuture<Void> settled = Futures.done();
    private boolean isReleased;

    InstanceLease(Core core, GrantSpec grantSpec, Consumer<RuntimeException> lost) {
        this.core = core;
        this.grantSpec = grantSpec;
        this.lost = lost;
    }

    /** Grants a lease unless there is one. */
    CompletableFuture<HeldLease> ensure() {
        checkWanted();
        return current != null ? completedFuture(current) : core.grants.grant(grantSpec).thenApply(granted -> {
            HeldLease rival = current;
            if (rival != null) {
                // A round from before a repair has also asked for a lease.
                core.grants.release(granted, "");
                return rival;
            }
            adopt(granted);
            return granted;
        });
    }

    private void adopt(HeldLease lease) {
        current = lease;
        if (isReleased) {
            release();
        }
        checkWanted();
        settled = Futures.recover(lease.hold.ended.thenCompose(loss -> {
            if (isReleased || !lease.equals(current)) {
                return Futures.done();
            }
            lost.accept(lease.hold.error());
            boolean mayExist = loss.kind() == Loss.Kind.DEADLINE_PASSED && !lease.hold.wasGivenUp();
            return mayExist ? Recovery.run(core, lease, () -> !isReleased && lease.equals(current)).thenAccept(this::adopt)
                    : Futures.done();
        }), TenureException.class, error -> Futures.done());
    }

    /** Call this after memory ran out. A recovery may never end then, so the next round replaces the lease. */
    void stopWaiting() {
        settled.complete(null);
    }

    private void checkWanted() {
        if (isReleased) {
            throw new DeregisteredException("the registration is closed");
        }
    }

    /** Waits for a late lease, and forgets one that has ended. Returns the reason of its revocation, or an empty text. */
    CompletableFuture<String> check(long leaseOfKey) {
        HeldLease lease = current;
        if (lease == null || (lease.hold.isHeld() && lease.id == leaseOfKey)) {
            return completedFuture("");
        }
        boolean isLost = !lease.hold.isHeld();
        ListRequest request = ListRequest.newBuilder().addIds(lease.id).setEnded(true).build();
        return (isLost ? settled : Futures.done()).thenCompose(done -> core.calls.list(request)).thenApply(found -> {
            Optional<Lease> ended = found.getLeasesList().stream().filter(Lease::hasEnd).findFirst();
            if (ended.isPresent() || (isLost && lease.equals(current))) {
                HeldLease last = requireNonNull(current);
                current = null;
                last.hold.lose(Loss.Kind.LEASE_ENDED);
            }
            return ended.map(row -> row.getEnd().getReason()).orElse("");
        });
    }

    /** Also ends a lease whose grant is still on its way. */
    CompletableFuture<Void> release() {
        isReleased = true;
        return current == null ? Futures.done() : core.grants.release(current, DEREGISTERED);
    }
}
