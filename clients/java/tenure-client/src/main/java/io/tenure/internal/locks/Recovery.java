package io.tenure.internal.locks;

import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.LeaseLostException;
import io.tenure.Loss;
import io.tenure.PermissionException;
import io.tenure.Subscription;
import io.tenure.TenureException;
import io.tenure.UnavailableException;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.HeldLease;
import io.tenure.internal.net.Rpc;
import io.tenure.internal.runtime.Futures;
import io.tenure.v1.Lease;
import io.tenure.v1.ListRequest;
import io.tenure.v1.ListResponse;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.BooleanSupplier;
import java.util.stream.Collectors;

/** Gets a lost lease back in its grace period. Its claims are deleted, because their holders have been told that they are lost. */
public final class Recovery {
    private Recovery() {}

    /** Tries until the cluster says that the lease has ended, or the lease is no longer wanted. */
    public static CompletableFuture<HeldLease> run(Core core, HeldLease lost, BooleanSupplier isWanted) {
        Subscription closer = core.loop.onClose(() -> core.grants.release(lost, ""));
        Runnable check = () -> {
            if (!isWanted.getAsBoolean()) {
                throw lost.hold.errorOf(Loss.Kind.RELEASED);
            }
        };
        return core.loop.retry(() -> {
            check.run();
            return core.grants.revive(lost).thenCompose(lease -> deleteClaims(core, lease).thenRun(check).handle((done, error) -> {
                if (error != null) {
                    lease.hold.lose(Loss.Kind.RELEASED);
                    throw Futures.unwrap(error);
                }
                lease.hold.check();
                core.loop.log.info("lease " + Long.toHexString(lease.id) + " is back");
                return lease;
            }));
        }, Recovery::mayPass, Math.min(lost.ttl() / 24, SECOND)).whenComplete((lease, error) -> closer.close());
    }

    private static boolean mayPass(RuntimeException error) {
        boolean isLate = error instanceof LeaseLostException && ((LeaseLostException) error).loss().kind() == Loss.Kind.DEADLINE_PASSED;
        return isLate || error instanceof UnavailableException || error instanceof PermissionException;
    }

    /** Also deletes those of the children that share the deadline of the lease. */
    private static CompletableFuture<Void> deleteClaims(Core core, HeldLease lease) {
        CompletableFuture<ListResponse> root = core.calls.list(ListRequest.newBuilder().addIds(lease.id).build());
        return root.thenCombine(core.calls.list(ListRequest.newBuilder().setParent(lease.id).build()), (own, tree) -> {
            Map<Long, List<Lease>> followers =
                    tree.getLeasesList().stream().filter(child -> child.getTtlMs() == 0).collect(Collectors.groupingBy(Lease::getParent));
            List<CompletableFuture<?>> deletions = new ArrayList<>();
            for (Deque<Lease> open = new ArrayDeque<>(own.getLeasesList()); !open.isEmpty(); ) {
                Lease next = open.remove();
                if (next.getHidden()) {
                    throw new TenureException("the user may not see all claims of lease " + Long.toHexString(next.getId()));
                }
                next.getClaimsList().forEach(claim -> deletions.add(core.cluster.call(
                        Rpc.TXN, Ops.deleteIfCreatedAt(Queues.claimKey(claim.getResource(), next.getId()), claim.getToken()))));
                open.addAll(followers.getOrDefault(next.getId(), Collections.emptyList()));
            }
            return deletions;
        }).thenCompose(Futures::all);
    }
}
