package io.tenure.internal.leases;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.LeaseLostException;
import io.tenure.Loss;
import io.tenure.Metric;
import io.tenure.internal.net.PendingAttempts;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import io.tenure.v1.Claim;
import io.tenure.v1.KeepAliveRequest;
import io.tenure.v1.Lease;
import io.tenure.v1.NewLease;
import io.tenure.v1.State;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/** Grants the leases that this client holds, and ends them. */
public final class Grants {
    static final String UNANSWERED = "the grant got no answer";

    private final Loop loop;
    private final LeaseCalls calls;
    private final Renewer renewer;
    private final Revoker revoker;
    private final LeaseMonitor monitor;
    private final String holder;
    private final Map<Long, HeldLease> held = new HashMap<>();
    @SuppressWarnings("UndefinedEquals") // Futures are compared by identity.
    private final Set<CompletableFuture<?>> inProgress = new HashSet<>();

    public Grants(Loop loop, LeaseCalls calls, Renewer renewer, Revoker revoker, String holder) {
        this.loop = loop;
        this.calls = calls;
        this.renewer = renewer;
        this.revoker = revoker;
        this.holder = holder;
        monitor = new LeaseMonitor(loop, calls, revoker);
        loop.execute(() -> loop.onClose(this::close));
        loop.onRepair(inProgress::clear);
    }

    public @Nullable HeldLease find(long id) {
        return held.get(id);
    }

    public CompletableFuture<HeldLease> grant(GrantSpec grantSpec) {
        return grant(Collections.singletonList(grantSpec)).thenApply(leases -> leases.get(0));
    }

    /** Grants all leases or none. */
    @SuppressWarnings("CollectionUndefinedEquality") // Futures are compared by identity.
    public CompletableFuture<List<HeldLease>> grant(List<GrantSpec> drafts) {
        if (drafts.isEmpty()) {
            return completedFuture(Collections.emptyList());
        }
        return calls.prepareRenewals().thenCompose(prepared -> {
            // Leases with the same secret are renewed in one message.
            String secret = LeaseCalls.newSecret();
            CompletableFuture<List<HeldLease>> grant =
                    send(drafts.stream().map(draft -> complete(draft, secret)).collect(Collectors.toList()));
            inProgress.add(grant);
            return grant.whenComplete((leases, error) -> inProgress.remove(grant));
        });
    }

    private GrantSpec complete(GrantSpec draft, String secret) {
        if (loop.isClosed()) {
            throw Loop.closedError();
        } else if (draft.adapts() && calls.isEtcd()) {
            throw EtcdLeases.unsupported();
        }
        parentOf(draft.request);
        NewLease.Builder request = withDefaults(draft.request);
        GrantSpec complete = draft.with(request.getHolderOnly() && request.getSecret().isEmpty() ? request.setSecret(secret) : request);
        return draft.witness == null ? complete : complete.witnessed(draft.witness.forNewLease());
    }

    /** Chooses an ID, and sets the holder if it is missing. */
    public NewLease.Builder withDefaults(NewLease request) {
        return request.toBuilder().setId(LeaseCalls.newId()).setHolder(request.getHolder().isEmpty() ? holder : request.getHolder());
    }

    private @Nullable HeldLease parentOf(NewLease request) {
        HeldLease parent = held.get(request.getParent());
        if (parent == null && request.getTtlMs() == 0) {
            // The server does not say when others renew the parent, so the child would have no deadline.
            String detail = "if another client holds the parent " + Long.toHexString(request.getParent()) + ", give the child a TTL";
            throw new LeaseLostException(new Loss("the new lease", Loss.Kind.PARENT_LOST, detail));
        }
        return parent;
    }

    private CompletableFuture<List<HeldLease>> send(List<GrantSpec> grantSpecs) {
        List<NewLease> requests = grantSpecs.stream().map(grantSpec -> grantSpec.request).collect(Collectors.toList());
        PendingAttempts pending = new PendingAttempts();
        Set<Long> refused = new HashSet<>();
        return calls.grant(requests, pending).thenApply(answer -> {
            List<HeldLease> leases = new ArrayList<>();
            for (int i = 0; i < grantSpecs.size(); i++) {
                if (answer.response.getResults(i).hasRefusal() && pending.sentCount() == 1) {
                    refused.add(requests.get(i).getId());
                }
                Lease granted = LeaseCalls.granted(requests.get(i), answer.response.getResults(i));
                leases.add(hold(grantSpecs.get(i), granted, answer.response.getHeader().getClusterId(), answer.sent));
            }
            return leases;
        }).whenComplete((leases, error) -> {
            if (error != null && pending.sentCount() > 0) {
                requests.stream().filter(request -> !refused.contains(request.getId()))
                        .forEach(request -> release(request.getId(), request.getSecret(), "the grant has failed"));
            }
            if (!pending.isSettled()) {
                pending.quiet().thenRun(() -> requests.forEach(request -> removeLateCopy(request, pending)));
            }
        });
    }

    /** A member that hung can apply a grant after the client has repeated it elsewhere, used the lease and revoked it. */
    private void removeLateCopy(NewLease request, PendingAttempts pending) {
        // A lease with a grace period may be on its way back.
        if (!held.containsKey(request.getId()) && request.getGraceMs() == 0) {
            revoker.release(request.getId(), request.getSecret(), UNANSWERED);
        }
        if (!pending.isSettled() && request.getTtlMs() == 0) {
            monitor.addOrphan(request);
        }
    }

    private HeldLease hold(GrantSpec grantSpec, Lease granted, long clusterId, long sent) {
        if (loop.isClosed()) {
            throw Loop.closedError();
        }
        ByteString resource = grantSpec.request.getResource();
        long token = granted.getClaimsList().stream()
                .filter(claim -> claim.getResource().equals(resource)).mapToLong(Claim::getToken).sum();
        HeldLease lease =
                new HeldLease(loop, grantSpec, parentOf(grantSpec.request), clusterId, Clock.fromMillis(granted.getTtlMs()), token);
        held.put(lease.id, lease);
        lease.hasReleaseToken = granted.getHasReleaseToken();
        tellWitness(lease, token != 0);
        loop.count(Metric.LEASES_HELD, 1);
        lease.hold.ended.thenAccept(loss -> forget(lease, loss));
        if (granted.getState() == State.STATE_UNSPECIFIED) {
            lease.hold.lose(Loss.Kind.LEASE_ENDED);
        } else if (!resource.isEmpty() && token == 0) {
            lease.hold.lose(Loss.Kind.CLAIM_DELETED);
        } else if (lease.follows()) {
            monitor.add(lease);
        } else {
            renewer.add(lease, sent, Clock.fromMillis(granted.getRemainingMs()));
        }
        lease.hold.check();
        return lease;
    }

    public void tellWitness(HeldLease lease, boolean hasLock) {
        WitnessRequest request = lease.grantSpec.witness;
        if (request != null && (hasLock || !request.waitsForLock) && lease.witnessed == null && !lease.hold.ended.isDone()) {
            lease.witnessed = request.send(loop, lease.id, lease.hasReleaseToken);
        }
    }

    private void forget(HeldLease lease, Loss loss) {
        held.remove(lease.id, lease);
        lease.cancelWitnessRequest();
        loop.count(Metric.LEASES_HELD, -1);
        if (loss.kind() != Loss.Kind.RELEASED && loss.kind() != Loss.Kind.PARENT_LOST && loss.kind() != Loss.Kind.CLIENT_CLOSED) {
            loop.count(Metric.LEASES_LOST, 1);
            loop.log.warn(loss.toString());
        }
        if (loss.kind() == Loss.Kind.CLAIM_DELETED && lease.follows()) {
            // It would not expire.
            release(lease, "its claim was deleted");
        }
    }

    /** Renews a lost lease once, and holds it again without its resource. The answer may take a whole TTL. */
    public CompletableFuture<HeldLease> revive(HeldLease lost) {
        long ttl = lost.wantedTtl;
        KeepAliveRequest request = lost.renewalParams().toBuilder().addIds(lost.id).build();
        return calls.renew(request, lost.clusterId, Renewer.timeouts(0, ttl, ttl)).thenApply(answer -> {
            if (answer.response.getRefusedCount() > 0) {
                throw LeaseCalls.renewalRefused();
            }
            Lease.Builder renewed = Lease.newBuilder().setState(State.ACTIVE).setTtlMs(ttl / MILLISECOND).setRemainingMs(ttl / MILLISECOND);
            renewed.setHasReleaseToken(lost.hasReleaseToken);
            for (Lease exception : answer.response.getExceptionsList()) {
                if (exception.getState() == State.STATE_UNSPECIFIED) {
                    throw lost.hold.errorOf(Loss.Kind.LEASE_ENDED);
                }
                renewed.setRemainingMs(exception.getRemainingMs());
            }
            GrantSpec grantSpec = lost.grantSpec.with(lost.grantSpec.request.toBuilder().clearResource());
            HeldLease lease = hold(grantSpec, renewed.build(), lost.clusterId, answer.sent);
            lease.setsTtl = lost.setsTtl;
            return lease;
        });
    }

    public CompletableFuture<Void> release(HeldLease lease, String reason) {
        return release(lease.id, lease.grantSpec.request.getSecret(), reason);
    }

    public CompletableFuture<Void> release(long id, String secret, String reason) {
        HeldLease current = held.get(id);
        if (current != null) {
            current.hold.lose(Loss.Kind.RELEASED);
        }
        return revoker.release(id, secret, reason);
    }

    private CompletableFuture<?> close() {
        for (HeldLease lease : held.values()) {
            lease.hold.lose(Loss.Kind.CLIENT_CLOSED);
            lease.cancelWitnessRequest();
            if (!lease.hold.expiresAtClose() && (lease.parent == null || lease.parent.hold.expiresAtClose())) {
                release(lease, "");
            } else if (lease.hold.expiresAtClose() && lease.token != 0) {
                loop.log.warn("letting lease " + Long.toHexString(lease.id) + " expire: its work still runs");
            }
        }
        return Futures.all(inProgress).handle((done, error) -> revoker.drained()).thenCompose(Function.identity());
    }
}
