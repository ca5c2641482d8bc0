package io.tenure.internal.leases;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static io.tenure.internal.runtime.Clock.SECOND;
import static java.util.Objects.requireNonNull;

import io.tenure.Loss;
import io.tenure.Metric;
import io.tenure.PermissionException;
import io.tenure.Subscription;
import io.tenure.UnavailableException;
import io.tenure.internal.net.CallTimeouts;
import io.tenure.internal.net.Cluster;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import io.tenure.v1.KeepAliveRequest;
import io.tenure.v1.KeepAliveResponse;
import io.tenure.v1.Lease;
import io.tenure.v1.State;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.NavigableSet;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;

/** Renews the leases that are due, many in one message. A lease has at most one renewal on its way. */
public final class Renewer {
    /** Keeps a lease that is about to end with its parent from being renewed all the time. */
    private static final long PAUSE_MIN = 5 * MILLISECOND;
    /** Limits how late a suspension of the machine is noticed. Timers stop during it. */
    private static final long SLEEP_MAX = 500 * MILLISECOND;

    private final Cluster cluster;
    private final Loop loop;
    private final LeaseCalls calls;
    private final NavigableSet<HeldLease> renewalQueue =
            new TreeSet<>(Comparator.<HeldLease>comparingLong(lease -> lease.due).thenComparingLong(lease -> lease.id));
    private Subscription timer = () -> {};
    private long timerDue = Long.MAX_VALUE;

    public Renewer(Cluster cluster, LeaseCalls calls) {
        this.cluster = cluster;
        this.calls = calls;
        loop = cluster.loop;
        loop.onRepair(() -> timerDue = Long.MAX_VALUE);
    }

    /** Returns the longest time from a request to the next renewal. */
    private long interval(long remaining) {
        long third = remaining / 3;
        // It takes 1.5 to 2.4 s to replace a leader that hangs. If possible, that ends before the lease is at risk.
        long beforeElection = Math.max(2 * third - 2400 * MILLISECOND, 200 * MILLISECOND);
        boolean outlastsElection = 2 * third >= 1500 * MILLISECOND;
        return Math.max(outlastsElection ? Math.min(third, beforeElection) : third, PAUSE_MIN);
    }

    /** The shorter the remaining time in the last answer, the earlier the other members are asked. */
    public static CallTimeouts timeouts(int delayMillis, long lastRemaining, long timeout) {
        return CallTimeouts.ofRenewal(Math.min(lastRemaining / 18, SECOND) + delayMillis * MILLISECOND, timeout);
    }

    void add(HeldLease lease, long sent, long remaining) {
        lease.hold.ended.thenRun(() -> renewalQueue.remove(lease));
        renewed(lease, lease.wantedTtl, sent, remaining);
    }

    /** Renews a lease as soon as possible, for example to find out whether it has ended. */
    public void renewSoon(HeldLease suspect) {
        HeldLease lease = suspect.renewed();
        lease.isUrgent = true;
        if (lease.hold.isHeld() && renewalQueue.remove(lease)) {
            plan(lease, 0, 0);
        }
    }

    public CompletableFuture<Void> setTtl(HeldLease lease, long ttl) {
        lease.hold.check();
        if (calls.isEtcd()) {
            throw EtcdLeases.unsupported();
        }
        lease.wantedTtl = ttl;
        lease.setsTtl = true;
        if (lease.ttlChanged.isDone()) {
            CompletableFuture<Void> changed = new CompletableFuture<>();
            lease.ttlChanged = changed;
            lease.hold.untilEnd(changed, () -> changed.completeExceptionally(lease.hold.error()));
            loop.unless(changed, cluster.timeout, () -> changed.completeExceptionally(
                    new UnavailableException("no renewal has changed the TTL in time; later renewals will")));
        }
        renewSoon(lease);
        return lease.ttlChanged;
    }

    private void plan(HeldLease lease, long early, long due) {
        if (lease.hold.isHeld()) {
            lease.early = lease.isUrgent ? 0 : early;
            lease.due = lease.isUrgent ? 0 : due;
            lease.isRegular = !lease.isUrgent && lease.renewingSince == 0;
            lease.isUrgent = false;
            renewalQueue.add(lease);
            wakeAt(lease.due);
        }
    }

    private void wakeAt(long due) {
        if (due < timerDue) {
            // Urgent renewals share a message too.
            long delay = Math.min(Math.max(due - Clock.now(), MILLISECOND), SLEEP_MAX);
            timer.close();
            timerDue = Math.min(due, Clock.now() + delay);
            timer = loop.after(delay, this::renewDue);
        }
    }

    private void renewDue() {
        timerDue = Long.MAX_VALUE;
        long now = Clock.now();
        Map<List<Object>, List<HeldLease>> groups = new HashMap<>();
        boolean isDue = !renewalQueue.isEmpty() && renewalQueue.first().due <= now;
        while (isDue && !renewalQueue.isEmpty() && renewalQueue.first().early <= now) {
            HeldLease lease = requireNonNull(renewalQueue.pollFirst());
            if (lease.hold.isHeld()) {
                lease.renewingSince = lease.renewingSince == 0 ? now : lease.renewingSince;
                List<Object> renewalParams = Arrays.asList(lease.clusterId, lease.grantSpec.adapts(), lease.renewalParams());
                groups.computeIfAbsent(renewalParams, key -> new ArrayList<>()).add(lease);
            }
        }
        if (!renewalQueue.isEmpty()) {
            wakeAt(renewalQueue.first().due);
        }
        for (List<HeldLease> group : groups.values()) {
            group.sort(Comparator.comparingLong(lease -> lease.id));
            LeaseCalls.batches(group).forEach(this::renew);
        }
    }

    private void renew(List<HeldLease> leases) {
        HeldLease any = leases.get(0);
        long ttl = any.wantedTtl;
        long lastRemaining = leases.stream().mapToLong(lease -> lease.lastRemaining).min().orElse(ttl);
        long timeout = Math.min(Math.max(Math.max(lastRemaining / 2, ttl / 3), 100 * MILLISECOND), 5 * SECOND);
        KeepAliveRequest.Builder request = any.renewalParams().toBuilder();
        leases.forEach(lease -> request.addIds(lease.id));
        if (leases.stream().allMatch(lease -> lease.isRegular && !lease.hold.isAtRisk())) {
            request.setMaxDelayMs(LeaseCalls.backgroundDelayMillis(Math.min(ttl, lastRemaining)));
        }
        // An adaptive TTL grows only if the slow answer is awaited.
        CallTimeouts timeouts =
                timeouts(request.getMaxDelayMs(), lastRemaining, any.grantSpec.adapts() ? Math.max(timeout, lastRemaining) : timeout);
        Futures.when(calls.renew(request.build(), any.clusterId, timeouts), answer -> apply(leases, ttl, answer), error -> {
            loop.log.warn("a renewal has failed: " + error.getMessage());
            leases.forEach(lease -> failed(lease, error));
        });
    }

    private void apply(List<HeldLease> leases, long ttl, Answer<KeepAliveResponse> answer) {
        Set<Long> refused = new HashSet<>(answer.response.getRefusedList());
        Map<Long, Lease> exceptions = new HashMap<>();
        answer.response.getExceptionsList().forEach(exception -> exceptions.put(exception.getId(), exception));
        for (HeldLease lease : leases) {
            Lease exception = exceptions.get(lease.id);
            if (refused.contains(lease.id)) {
                failed(lease, LeaseCalls.renewalRefused());
            } else if (exception != null && exception.getState() == State.STATE_UNSPECIFIED) {
                lease.hold.lose(Loss.Kind.LEASE_ENDED);
            } else if (exception != null && lease.token != 0 && hasLostItsClaim(exception)) {
                lease.hold.lose(Loss.Kind.CLAIM_DELETED);
            } else {
                loop.count(Metric.RENEWALS, 1);
                renewed(lease, ttl, answer.sent, exception == null ? ttl : Clock.fromMillis(exception.getRemainingMs()));
            }
        }
    }

    private static boolean hasLostItsClaim(Lease exception) {
        return exception.getState() == State.PENDING && exception.getClaimsCount() == 0 && !exception.getHidden();
    }

    private void renewed(HeldLease lease, long ttl, long sent, long remaining) {
        lease.extend(ttl, sent, remaining);
        long interval = interval(remaining);
        // Clients that started together should not renew together.
        long jitter = interval / 100 * 15;
        plan(lease, sent + interval - jitter, sent + interval - ThreadLocalRandom.current().nextLong(jitter / 2));
    }

    private void failed(HeldLease lease, RuntimeException error) {
        loop.count(Metric.RENEWALS_FAILED, 1);
        lease.hold.noteError(error);
        if (error instanceof PermissionException) {
            lease.ttlChanged.completeExceptionally(error);
        }
        long pause = Math.min(Math.max(lease.lastRemaining / 20, PAUSE_MIN), SECOND);
        plan(lease, Clock.now() + pause / 2, Clock.now() + pause);
    }
}
