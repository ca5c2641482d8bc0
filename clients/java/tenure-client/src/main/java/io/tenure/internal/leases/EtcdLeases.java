package io.tenure.internal.leases;

import io.tenure.NotFoundException;
import io.tenure.TenureException;
import io.tenure.UnsupportedException;
import io.tenure.etcd.LeaseGrantRequest;
import io.tenure.etcd.LeaseGrantResponse;
import io.tenure.etcd.LeaseKeepAliveRequest;
import io.tenure.etcd.LeaseKeepAliveResponse;
import io.tenure.etcd.LeaseRevokeRequest;
import io.tenure.etcd.LeaseRevokeResponse;
import io.tenure.internal.net.Connection;
import io.tenure.internal.net.Errors;
import io.tenure.internal.net.Rpc;
import io.tenure.internal.runtime.Futures;
import io.tenure.v1.GrantRequest;
import io.tenure.v1.GrantResponse;
import io.tenure.v1.KeepAliveRequest;
import io.tenure.v1.KeepAliveResponse;
import io.tenure.v1.Lease;
import io.tenure.v1.NewLease;
import io.tenure.v1.ResponseHeader;
import io.tenure.v1.Result;
import io.tenure.v1.RevokeRequest;
import io.tenure.v1.RevokeResponse;
import io.tenure.v1.State;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/** Translates the calls for plain leases into etcd's API, so that sessions and locks also work on etcd. */
final class EtcdLeases {
    private static final Rpc<LeaseGrantRequest, LeaseGrantResponse> GRANT =
            Rpc.unary("etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest.getDefaultInstance(), LeaseGrantResponse.getDefaultInstance());
    private static final Rpc<LeaseRevokeRequest, LeaseRevokeResponse> REVOKE =
            Rpc.unary("etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest.getDefaultInstance(), LeaseRevokeResponse.getDefaultInstance());
    private static final Rpc<LeaseKeepAliveRequest, LeaseKeepAliveResponse> KEEP_ALIVE = Rpc.stream(
            "etcdserverpb.Lease/LeaseKeepAlive", LeaseKeepAliveRequest.getDefaultInstance(), LeaseKeepAliveResponse.getDefaultInstance());

    private EtcdLeases() {}

    static UnsupportedException unsupported() {
        return new UnsupportedException("the server is etcd, which has only single leases with a fixed TTL; this call needs Tenure");
    }

    /** The TTL is rounded up to seconds. */
    static CompletableFuture<GrantResponse> grant(Connection connection, GrantRequest request, long timeout) {
        NewLease lease = request.getLeases(0);
        NewLease options = lease.toBuilder().clearId().clearTtlMs().clearHolder().clearForget().clearReleaseHash().build();
        if (request.getLeasesCount() > 1 || options.getSerializedSize() > 0) {
            return Futures.failed(unsupported());
        }
        LeaseGrantRequest grant = LeaseGrantRequest.newBuilder().setID(lease.getId()).setTTL((lease.getTtlMs() + 999) / 1000).build();
        CompletableFuture<Void> granted = Futures.recover(Futures.withoutValue(connection.send(GRANT, grant, timeout)),
                TenureException.class, error -> Errors.isLeaseInUse(error) ? Futures.done() : Futures.failed(error));
        // If an earlier attempt has granted the lease, only a renewal shows how much time is left.
        return granted.thenCompose(done -> renew(connection, lease.getId(), timeout)).thenApply(renewal -> GrantResponse.newBuilder()
                .setHeader(header(renewal)).addResults(Result.newBuilder().setLease(lease(renewal))).build());
    }

    static CompletableFuture<KeepAliveResponse> renew(Connection connection, KeepAliveRequest request, long timeout) {
        if (request.getTtlMs() != 0) {
            return Futures.failed(unsupported());
        }
        KeepAliveResponse.Builder response = KeepAliveResponse.newBuilder();
        List<CompletableFuture<?>> renewals = new ArrayList<>();
        for (long id : request.getIdsList()) {
            renewals.add(renew(connection, id, timeout).thenAccept(each -> response.setHeader(header(each)).addExceptions(lease(each))));
        }
        return Futures.all(renewals).thenApply(done -> response.build());
    }

    private static CompletableFuture<LeaseKeepAliveResponse> renew(Connection connection, long id, long timeout) {
        return connection.send(KEEP_ALIVE, LeaseKeepAliveRequest.newBuilder().setID(id).build(), timeout);
    }

    static CompletableFuture<RevokeResponse> revoke(Connection connection, RevokeRequest request, long timeout) {
        List<CompletableFuture<?>> revocations = new ArrayList<>();
        for (long id : request.getIdsList()) {
            CompletableFuture<?> revoked = connection.send(REVOKE, LeaseRevokeRequest.newBuilder().setID(id).build(), timeout);
            revocations.add(Futures.recover(Futures.withoutValue(revoked), NotFoundException.class, hasEnded -> Futures.done()));
        }
        return Futures.all(revocations).thenApply(done -> RevokeResponse.getDefaultInstance());
    }

    private static ResponseHeader header(LeaseKeepAliveResponse renewal) {
        return ResponseHeader.newBuilder().setClusterId(renewal.getHeader().getClusterId()).build();
    }

    private static Lease lease(LeaseKeepAliveResponse renewal) {
        Lease.Builder lease = Lease.newBuilder().setId(renewal.getID());
        long ttlMillis = renewal.getTTL() * 1000;
        return (ttlMillis <= 0 ? lease : lease.setState(State.ACTIVE).setTtlMs(ttlMillis).setRemainingMs(ttlMillis)).build();
    }
}
