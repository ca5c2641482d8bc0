package io.tenure.internal.locks;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static java.util.Objects.requireNonNull;

import io.tenure.DistributedLock;
import io.tenure.Election;
import io.tenure.Lease;
import io.tenure.LeaseInfo;
import io.tenure.Loss;
import io.tenure.Subscription;
import io.tenure.TenureException;
import io.tenure.UnsupportedException;
import io.tenure.etcd.TxnRequest;
import io.tenure.etcd.TxnResponse;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.GrantSpec;
import io.tenure.internal.leases.HeldLease;
import io.tenure.internal.leases.LeaseView;
import io.tenure.internal.net.Errors;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Futures;
import io.tenure.v1.ListRequest;
import io.tenure.v1.NewLease;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import org.jspecify.annotations.Nullable;

/** A handle for a held lease. It adds what needs queues: the claim on its resource, its locks, and its recovery. */
public final class LeaseHandle extends Handle implements Lease {
    private final Core core;
    private final HeldLease lease;
    private final Sessions sessions;
    private final @Nullable Claim claim;
    private final CompletableFuture<Lease> recovered;
    /** Is shared with the handles of later recoveries. */
    private final AtomicBoolean isWanted;
    /** Makes a closing client wait for the holder of the resource. */
    private volatile Subscription holder = () -> {};

    public LeaseHandle(Sessions client, HeldLease lease) {
        this(new Session(client.core, lease), client.nestedCalls, new AtomicBoolean(true));
    }

    private LeaseHandle(Session session, NestedCalls nestedCalls, AtomicBoolean isWanted) {
        super(session.core, session.lease.hold);
        this.isWanted = isWanted;
        core = session.core;
        lease = session.lease;
        sessions = new Sessions(session, nestedCalls);
        claim = lease.token == 0 ? null : guardResource(session);
        recovered = hold.ended.thenCompose(loss -> {
            boolean mayExist = loss.kind() == Loss.Kind.DEADLINE_PASSED || loss.kind() == Loss.Kind.PARENT_LOST;
            boolean hasGrace = lease.grantSpec.request.getGraceMs() > 0;
            return mayExist && hasGrace && !hold.wasGivenUp() ? Recovery.run(core, lease, isWanted::get) : Futures.failed(hold.error());
        }).thenApply(again -> new LeaseHandle(session.recoveredAs(again), nestedCalls, isWanted));
    }

    private static Claim guardResource(Session session) {
        HeldLease lease = session.lease;
        NewLease request = lease.grantSpec.request;
        Claim claim = new Claim(session.core, lease, new LockSpec(request.getResource(), request.getValue()), lease.hold, false);
        claim.token = lease.token;
        claim.guard();
        // A lock of the same name must not take this key up.
        LocalQueues.QueueSlot slot = requireNonNull(session.localQueues.tryTakeKey(request.getResource()));
        lease.hold.ended.thenRun(() -> slot.leave(false));
        return claim;
    }

    /** Grants a lease, and waits until it holds its resource. */
    public static CompletableFuture<Lease> grantWhenFree(
            Sessions client, GrantSpec grantSpec, long timeout, CompletableFuture<Void> cancelled) {
        Core core = client.core;
        CompletableFuture<Lease> result = new CompletableFuture<>();
        AcquireTimeout acquireTimeout = new AcquireTimeout(core.cluster, timeout, cancelled, result);
        acquireTimeout.exhausted.thenAccept(result::completeExceptionally);
        Futures.forward(acquireTimeout.persist(() -> {}, () -> core.grants.grant(grantSpec)).thenCompose(granted -> {
            LeaseHandle handle = new LeaseHandle(client, granted);
            Futures.onFailure(result, error -> handle.revokeAsync("gave up waiting"));
            return new Wait(requireNonNull(handle.claim), acquireTimeout, false).fromNow().thenApply(holds -> handle);
        }), result);
        return result;
    }

    /** Gives the lease to the thread that has asked for it. With a resource, it counts as a lock, so a closing client may refuse. */
    public void handTo(Thread thread) {
        if (claim != null) {
            holder = core.work.addHolder(hold, lease, thread);
            hold.ended.thenRun(() -> {
                // A revocation must start before the client goes on closing.
                if (isWanted.get()) {
                    holder.close();
                }
            });
        }
    }

    @Override
    CompletableFuture<TxnResponse> commit(TxnRequest txn) {
        if (claim != null) {
            return claim.commit(txn);
        } else if (core.calls.isEtcd()) {
            throw new UnsupportedException("the server is etcd, which has no transactions on leases; use the transaction of a lock");
        }
        TxnRequest guarded = TxnRequest.newBuilder().addCompare(Ops.leaseIsActive(lease.id, 0)).addSuccess(Ops.nested(txn)).build();
        return core.store.commit(guarded).thenApply(response -> {
            Errors.checkCluster(lease.clusterId, response.getHeader().getClusterId());
            if (!response.getSucceeded()) {
                hold.lose(Loss.Kind.LEASE_ENDED);
                throw hold.error();
            }
            return Ops.unnest(response);
        });
    }

    @Override
    public long id() {
        return lease.id;
    }

    @Override
    public Duration ttl() {
        return Duration.ofNanos(lease.ttl());
    }

    @Override
    public long token() {
        return lease.token;
    }

    @Override
    public @Nullable String secret() {
        return lease.grantSpec.request.getHolderOnly() ? lease.grantSpec.request.getSecret() : null;
    }

    @Override
    public DistributedLock lock(String name) {
        return new NamedLock(sessions, name);
    }

    @Override
    public Election election(String name) {
        return new NamedElection(sessions, name);
    }

    @Override
    public CompletableFuture<Void> setTtlAsync(Duration ttl) {
        long nanos = Arguments.ttlMillis(ttl) * MILLISECOND;
        Arguments.require(!lease.follows(), "a child without a TTL cannot get one; change the TTL of its parent");
        Arguments.require(!lease.grantSpec.adapts(), "the TTL of this lease adapts itself");
        return loop.submit(() -> core.renewer.setTtl(lease, nanos));
    }

    @Override
    public CompletableFuture<Lease> recoverAsync() {
        Arguments.require(lease.grantSpec.request.getGraceMs() > 0, "only a lease with a grace period can be recovered");
        return loop.submit(() -> recovered);
    }

    @Override
    public CompletableFuture<LeaseInfo.@Nullable End> endAsync() {
        return loop.submit(() -> core.calls.list(ListRequest.newBuilder().addIds(lease.id).setEnded(true).build())
                .thenApply(found -> found.getLeasesCount() == 0 ? null : new LeaseView(found.getLeases(0)).end()));
    }

    @Override
    public CompletableFuture<Void> revokeAsync(String reason) {
        try {
            Arguments.shortText("reason", reason);
            isWanted.set(false);
            hold.lose(Loss.Kind.RELEASED);
        } catch (Error e) {
            loop.noteError(e);
            throw e;
        }
        // Unlike a submitted operation, this also runs if the client is closed right after this call.
        CompletableFuture<Void> released = new CompletableFuture<>();
        loop.execute(() -> {
            Futures.forward(core.grants.release(lease, reason), released);
            holder.close();
        });
        return loop.submit(() -> released);
    }

    @Override
    public void close() {
        try {
            revoke("");
        } catch (TenureException e) {
            // The error is logged, and the revocation continues.
        }
    }

    @Override
    public String toString() {
        return "lease " + Long.toHexString(lease.id);
    }
}
