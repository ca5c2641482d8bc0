package io.tenure.internal.cache;

import com.google.protobuf.ByteString;
import io.tenure.UnavailableException;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.LeaseCalls;
import io.tenure.internal.leases.WitnessRequest;
import io.tenure.internal.net.CallTimeouts;
import io.tenure.internal.net.PendingAttempts;
import io.tenure.internal.net.Rpc;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import io.tenure.v1.ConfirmRequest;
import io.tenure.v1.ConfirmResponse;
import io.tenure.v1.KeepAliveRequest;
import io.tenure.v1.Lease;
import io.tenure.v1.NewLease;
import io.tenure.v1.Result;
import io.tenure.v1.State;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/**
 * The lease that lets a strict cache answer from memory. A strict cache never returns an old value after a write was acknowledged: while it
 * holds this lease, the cluster delays the response to each write until the cache has confirmed the write.
 *
 * <p>The cluster waits only for the time that the lease had left at the write. So a renewal counts only once the cache has all changes that
 * came before it. See "Strict caches" in clients/spec/README.md.
 */
final class StrictLease {
    private static final Rpc<ConfirmRequest, ConfirmResponse> CONFIRM =
            Rpc.stream("tenure.v1.Caches/Confirm", ConfirmRequest.getDefaultInstance(), ConfirmResponse.getDefaultInstance());

    final CompletableFuture<Void> ended = new CompletableFuture<>();

    private final Core core;
    private final Follower follower;
    private final NewLease request;
    private final long ttl;
    private final long clusterId;
    /** An earlier copy may be of data that a restore has replaced. */
    private final long since = Clock.now();
    private volatile long deadline;
    /** The last grant or renewal offers this deadline to a copy that has reached the needed revision. */
    private long offered;
    private long needed;
    private boolean isConfirming;
    private boolean needsConfirm;

    private StrictLease(Core core, Follower follower, NewLease request, long clusterId) {
        this.core = core;
        this.follower = follower;
        this.request = request;
        this.clusterId = clusterId;
        ttl = Clock.fromMillis(request.getTtlMs());
    }

    /** The lease counts once the copy has been loaded again. */
    static CompletableFuture<StrictLease> grant(Core core, Follower follower, ByteString prefix, Duration ttl) {
        WitnessRequest witness = WitnessRequest.forCache();
        NewLease request = witness.addTo(core.grants.withDefaults(NewLease.getDefaultInstance()))
                .setTtlMs(ttl.toMillis()).setCachePrefix(prefix).setHolderOnly(true).setSecret(LeaseCalls.newSecret()).build();
        return core.calls.grant(Collections.singletonList(request), new PendingAttempts()).thenApply(answer -> {
            Result result = answer.response.getResults(0);
            Arguments.require(!result.getRefusal().getReason().equals("CACHES_NOT_ALLOWED"), "the prefix " + Arguments.quote(prefix)
                    + " does not allow strict caches; call allowCaches or run `tenure cache allow` with exactly this prefix");
            StrictLease lease = new StrictLease(core, follower, request, answer.response.getHeader().getClusterId());
            lease.offer(LeaseCalls.granted(request, result), answer.sent);
            Futures.always(lease.ended, witness.send(core.loop, request.getId(), result.getLease().getHasReleaseToken())::close);
            Futures.always(lease.ended, follower.observe(lease::settle)::close);
            return lease;
        });
    }

    /** Any thread may call this. */
    boolean isValid() {
        return Clock.now() < deadline && !ended.isDone();
    }

    private void offer(Lease lease, long sent) {
        offered = Clock.deadline(sent, Clock.fromMillis(lease.getRemainingMs()));
        needed = lease.getCacheRevision();
        later(sent + ttl / 3 - Clock.now(), () -> renew(LeaseCalls.backgroundDelayMillis(Math.min(ttl, core.cluster.timeout))));
    }

    private void renew(int delayMillis) {
        KeepAliveRequest renewal =
                KeepAliveRequest.newBuilder().addIds(request.getId()).setSecret(request.getSecret()).setMaxDelayMs(delayMillis).build();
        Futures.when(core.calls.renew(renewal, ttl), answer -> {
            // The lease of a cache is always an exception.
            List<Lease> renewed = answer.response.getExceptionsList();
            boolean isOwnCluster = answer.response.getHeader().getClusterId() == clusterId;
            if (!isOwnCluster || renewed.isEmpty() || renewed.get(0).getState() == State.STATE_UNSPECIFIED) {
                ended.complete(null);
                return;
            }
            offer(renewed.get(0), answer.sent);
            if (follower.revision() < needed) {
                follower.requestProgress();
            }
            // This also repeats the confirmation, which a member that has restarted does not know.
            settle();
        }, error -> later(error instanceof UnavailableException ? Loop.RETRY_PAUSE : ttl / 3, () -> renew(0)));
    }

    private void later(long delay, Runnable task) {
        core.loop.after(Math.max(delay, 0), () -> {
            if (!ended.isDone()) {
                task.run();
            }
        });
    }

    private void settle() {
        if (ended.isDone()) {
            return;
        }
        if (!follower.isLoadedSince(since) || follower.clusterId() != clusterId) {
            deadline = 0;
            follower.reload();
            return;
        }
        if (follower.revision() >= needed && offered > deadline) {
            deadline = offered;
        }
        needsConfirm = isConfirming;
        if (!isConfirming) {
            confirm();
        }
    }

    /** If it fails, the next renewal repeats it. */
    private void confirm() {
        isConfirming = true;
        ConfirmRequest confirmation =
                ConfirmRequest.newBuilder().setId(request.getId()).setSecret(request.getSecret()).setRevision(follower.revision()).build();
        CallTimeouts timeouts = CallTimeouts.ofRenewal(ttl / 6, core.cluster.timeout);
        Futures.always(core.cluster.hedged(timeouts, connection -> connection.send(CONFIRM, confirmation, timeouts.timeout)), () -> {
            isConfirming = false;
            if (needsConfirm) {
                settle();
            }
        });
    }

    /** Stops the answers from the copy first. */
    CompletableFuture<Void> release() {
        return ended.complete(null) ? core.revoker.release(request.getId(), request.getSecret(), "") : Futures.done();
    }
}
