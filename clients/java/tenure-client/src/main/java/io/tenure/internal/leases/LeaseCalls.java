package io.tenure.internal.leases;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static java.util.Objects.requireNonNull;
import static java.util.concurrent.CompletableFuture.completedFuture;

import io.tenure.LeaseLostException;
import io.tenure.Loss;
import io.tenure.NotFoundException;
import io.tenure.PermissionException;
import io.tenure.TenureException;
import io.tenure.UnsupportedException;
import io.tenure.internal.net.Attempt;
import io.tenure.internal.net.CallTimeouts;
import io.tenure.internal.net.Cluster;
import io.tenure.internal.net.Errors;
import io.tenure.internal.net.PendingAttempts;
import io.tenure.internal.net.Rpc;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.v1.GrantRequest;
import io.tenure.v1.GrantResponse;
import io.tenure.v1.KeepAliveRequest;
import io.tenure.v1.KeepAliveResponse;
import io.tenure.v1.Lease;
import io.tenure.v1.ListRequest;
import io.tenure.v1.ListResponse;
import io.tenure.v1.NewLease;
import io.tenure.v1.Result;
import io.tenure.v1.RevokeRequest;
import io.tenure.v1.RevokeResponse;
import java.security.SecureRandom;
import java.util.ArrayList;
import java.util.Base64;
import java.util.Collections;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;

/** The requests of the lease API. It remembers no leases. */
public final class LeaseCalls {
    /** The server's limit for the leases in one message. */
    public static final int BATCH_MAX = 10_000;

    private static final Rpc<GrantRequest, GrantResponse> GRANT =
            Rpc.unary("tenure.v1.Leases/Grant", GrantRequest.getDefaultInstance(), GrantResponse.getDefaultInstance());
    private static final Rpc<KeepAliveRequest, KeepAliveResponse> KEEP_ALIVE =
            Rpc.stream("tenure.v1.Leases/KeepAlive", KeepAliveRequest.getDefaultInstance(), KeepAliveResponse.getDefaultInstance());
    private static final Rpc<RevokeRequest, RevokeResponse> REVOKE =
            Rpc.unary("tenure.v1.Leases/Revoke", RevokeRequest.getDefaultInstance(), RevokeResponse.getDefaultInstance());
    private static final SecureRandom RANDOM = new SecureRandom();

    private final Cluster cluster;
    private boolean isEtcd;
    private CompletableFuture<Void> preparation = Futures.done();

    public LeaseCalls(Cluster cluster) {
        this.cluster = cluster;
        cluster.loop.onRepair(() -> preparation = Futures.done());
    }

    /** With its own ID, a client can repeat a grant. It is unpredictable, because any user could take it first. */
    public static long newId() {
        return Math.max(RANDOM.nextLong() >>> 1, 1);
    }

    public static String newSecret() {
        byte[] secret = new byte[18];
        RANDOM.nextBytes(secret);
        return Base64.getUrlEncoder().encodeToString(secret);
    }

    /** Returns how long the server may delay a renewal, to combine it with others. */
    public static long serverDelay(long ttl) {
        return Math.min(ttl / 50, 200 * MILLISECOND);
    }

    /** Returns the {@code max_delay_ms} of a renewal that nobody waits for. */
    public static int backgroundDelayMillis(long ttl) {
        return (int) (serverDelay(ttl) / MILLISECOND);
    }

    public static <T> List<List<T>> batches(List<T> all) {
        List<List<T>> batches = new ArrayList<>();
        for (int from = 0; from < all.size(); from += BATCH_MAX) {
            batches.add(all.subList(from, Math.min(from + BATCH_MAX, all.size())));
        }
        return batches;
    }

    /** Says whether the last grant or renewal went to etcd. */
    public boolean isEtcd() {
        return isEtcd;
    }

    /** Opens the connection and the stream for renewals. In a new JVM, that can take longer than a short TTL. */
    public CompletableFuture<Void> prepareRenewals() {
        if (preparation.isDone()) {
            preparation = cluster.isReadyToRenew() ? Futures.done() : Futures.withoutValue(renew(KeepAliveRequest.getDefaultInstance(), 0));
        }
        return preparation;
    }

    /** Repeats the grant if a member does not answer. The leases need IDs. */
    public CompletableFuture<Answer<GrantResponse>> grant(List<NewLease> leases, PendingAttempts pending) {
        long ttl = Clock.fromMillis(leases.get(0).getTtlMs());
        long usefulFor = ttl == 0 ? Clock.FOREVER : ttl;
        if (leases.stream().noneMatch(LeaseCalls::writesKeys)) {
            return cluster.call(usefulFor, pending.track(grantAttempt(leases, "")));
        }
        return cluster.callWithId(usefulFor, id -> pending.track(grantAttempt(leases, id)))
                .thenCompose(answer -> pending.sentCount() > 1 ? renewIfOld(leases, answer) : completedFuture(answer));
    }

    private static boolean writesKeys(NewLease lease) {
        return lease.getKeysCount() > 0 || !lease.getResource().isEmpty();
    }

    /** The deadline of a repeated grant counts from its first attempt. After a failover, a short lease would be lost on arrival. */
    private CompletableFuture<Answer<GrantResponse>> renewIfOld(List<NewLease> leases, Answer<GrantResponse> answer) {
        long now = Clock.now();
        boolean isOld = leases.stream().anyMatch(each -> each.getTtlMs() > 0 && now - answer.sent > Clock.fromMillis(each.getTtlMs()) / 2);
        if (!isOld || answer.response.getResultsList().stream().anyMatch(Result::hasRefusal)) {
            return completedFuture(answer);
        }
        Map<Long, Lease.Builder> renewed = new LinkedHashMap<>();
        Map<KeepAliveRequest, KeepAliveRequest.Builder> batches = new HashMap<>();
        for (int i = 0; i < leases.size(); i++) {
            Lease lease = answer.response.getResults(i).getLease();
            renewed.put(leases.get(i).getId(), lease.toBuilder().setRemainingMs(lease.getTtlMs()));
            KeepAliveRequest params =
                    KeepAliveRequest.newBuilder().setSecret(leases.get(i).getSecret()).setExpectedTtlMs(lease.getTtlMs()).build();
            batches.computeIfAbsent(params, KeepAliveRequest::toBuilder).addIds(leases.get(i).getId());
        }
        CallTimeouts timeouts = CallTimeouts.ofRenewal(300 * MILLISECOND, cluster.timeout);
        List<CompletableFuture<?>> renewals = new ArrayList<>();
        for (KeepAliveRequest.Builder batch : batches.values()) {
            renewals.add(renew(batch.build(), answer.response.getHeader().getClusterId(), timeouts).thenAccept(renewal -> {
                for (Lease exception : renewal.response.getExceptionsList()) {
                    requireNonNull(renewed.get(exception.getId()))
                            .setStateValue(exception.getStateValue()).setRemainingMs(exception.getRemainingMs());
                }
            }));
        }
        return Futures.all(renewals).thenApply(done -> {
            GrantResponse.Builder response = answer.response.toBuilder().clearResults();
            renewed.values().forEach(lease -> response.addResults(Result.newBuilder().setLease(lease)));
            return new Answer<>(response.build(), now);
        });
    }

    /**
     * Grants a lease that nothing renews, and fails if it is refused. Without a write ID, it repeats only the grant of an empty lease that
     * expires, because a late attempt could bring back keys that were deleted since.
     */
    public CompletableFuture<Answer<GrantResponse>> grantDetached(NewLease.Builder lease) {
        List<NewLease> one = Collections.singletonList((lease.getId() == 0 ? lease.setId(newId()) : lease).build());
        boolean isEmpty = lease.getTtlMs() > 0 && !writesKeys(one.get(0));
        int bytes = one.get(0).getSerializedSize();
        return (isEmpty ? grant(one, new PendingAttempts()) : cluster.onceWithId(bytes, id -> grantAttempt(one, id))).thenApply(answer -> {
            granted(one.get(0), answer.response.getResults(0));
            return answer;
        });
    }

    /** Returns the lease, or throws its refusal. */
    public static Lease granted(NewLease request, Result result) {
        if (!result.hasRefusal()) {
            return result.getLease();
        }
        TenureException error = Errors.of(result.getRefusal(), request.getResource());
        throw error instanceof NotFoundException ? parentEnded(request) : error;
    }

    private static LeaseLostException parentEnded(NewLease child) {
        return new LeaseLostException(new Loss("lease " + Long.toHexString(child.getParent()), Loss.Kind.LEASE_ENDED, ""));
    }

    private Attempt<Answer<GrantResponse>> grantAttempt(List<NewLease> leases, String writeId) {
        Attempt<GrantResponse> attempt = untimedGrant(leases, writeId);
        return writeId.isEmpty() ? Answer.timed(attempt) : Answer.timedFromNow(attempt);
    }

    private Attempt<GrantResponse> untimedGrant(List<NewLease> leases, String writeId) {
        GrantRequest request = GrantRequest.newBuilder().addAllLeases(leases).build();
        return connection -> orOnEtcd(connection.send(GRANT.withWriteId(writeId), request, cluster.timeout),
                () -> EtcdLeases.grant(connection, request, cluster.timeout));
    }

    /** Renews leases with about this TTL once, in whichever cluster answers. The TTL is 0 if it is unknown. */
    public CompletableFuture<Answer<KeepAliveResponse>> renew(KeepAliveRequest request, long ttl) {
        long usual = ttl == 0 ? Clock.FOREVER : ttl;
        long hedgeDelay = Math.min(usual / 18, 300 * MILLISECOND) + request.getMaxDelayMs() * MILLISECOND;
        return renew(request, 0, CallTimeouts.ofRenewal(hedgeDelay, cluster.timeout));
    }

    /** Accepts only an answer of this cluster, unless its ID is 0. Only the first attempt allows the delay in the request, if any. */
    public CompletableFuture<Answer<KeepAliveResponse>> renew(KeepAliveRequest request, long clusterId, CallTimeouts timeouts) {
        AtomicInteger delayMillis = new AtomicInteger(request.getMaxDelayMs());
        Supplier<KeepAliveRequest> next = () -> request.toBuilder().setMaxDelayMs(delayMillis.getAndSet(0)).build();
        return cluster.renew(KEEP_ALIVE, timeouts, Answer.timed(connection -> orOnEtcd(
                connection.send(KEEP_ALIVE, next.get(), timeouts.timeout),
                () -> EtcdLeases.renew(connection, request, timeouts.timeout)).thenApply(response -> {
                    if (clusterId != 0) {
                        Errors.checkCluster(clusterId, response.getHeader().getClusterId());
                    }
                    if (response.getRefusedCount() > 0) {
                        // The token of the stream may be the cause.
                        connection.closeIdleStreams();
                    }
                    return response;
                })));
    }

    public static PermissionException renewalRefused() {
        return new PermissionException(
                "the renewal was refused; the user must be able to write all keys of the lease, and have its secret");
    }

    public CompletableFuture<RevokeResponse> revoke(RevokeRequest request) {
        return cluster.cleanUp(connection -> orOnEtcd(connection.send(REVOKE, request, cluster.timeout),
                () -> EtcdLeases.revoke(connection, request, cluster.timeout)));
    }

    /** Each call tries Tenure's API first, so the client notices when its cluster has moved from etcd. */
    private <R> CompletableFuture<R> orOnEtcd(CompletableFuture<R> call, Supplier<CompletableFuture<R>> translated) {
        return Futures.recover(call.thenApply(response -> {
            isEtcd = false;
            return response;
        }), UnsupportedException.class, error -> {
            isEtcd = true;
            return translated.get();
        });
    }

    /** Returns the leases of all pages, with the header of the first one. */
    public CompletableFuture<ListResponse> list(ListRequest request) {
        return cluster.call(Rpc.LIST, request).thenCompose(first -> listRest(request, first.toBuilder()));
    }

    private CompletableFuture<ListResponse> listRest(ListRequest request, ListResponse.Builder all) {
        if (all.getNextPage().isEmpty()) {
            return completedFuture(all.build());
        }
        return cluster.call(Rpc.LIST, request.toBuilder().setPage(all.getNextPage()).build()).thenCompose(page -> {
            Errors.checkCluster(all.getHeader().getClusterId(), page.getHeader().getClusterId());
            return listRest(request, all.addAllLeases(page.getLeasesList()).setNextPage(page.getNextPage()));
        });
    }
}
