package io.tenure.internal.leases;

import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.Loss;
import io.tenure.Subscription;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import io.tenure.v1.ListRequest;
import io.tenure.v1.ListResponse;
import io.tenure.v1.NewLease;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import org.jspecify.annotations.Nullable;

/**
 * Polls child leases without a TTL, and reports those that have ended. They are never renewed, so nothing else would show that.
 *
 * <p>It also revokes orphans: children that a delayed grant has created again after their release. They would last as long as their
 * parents.
 */
final class LeaseMonitor {
    private static final long INTERVAL_MAX = 2 * SECOND;

    private final Loop loop;
    private final LeaseCalls calls;
    private final Revoker revoker;
    private final Map<Long, HeldLease> children = new HashMap<>();
    /** Maps the children whose grant may still be applied to their parents. */
    private final Map<Long, Long> orphans = new HashMap<>();
    private Subscription timer = () -> {};
    private long timerDue = Long.MAX_VALUE;

    LeaseMonitor(Loop loop, LeaseCalls calls, Revoker revoker) {
        this.loop = loop;
        this.calls = calls;
        this.revoker = revoker;
        loop.onRepair(() -> timerDue = Long.MAX_VALUE);
    }

    void add(HeldLease child) {
        children.put(child.id, child);
        child.hold.ended.thenRun(() -> children.remove(child.id));
        runWithin(child.renewed().ttl / 3);
    }

    void addOrphan(NewLease child) {
        orphans.put(child.getId(), child.getParent());
        runWithin(INTERVAL_MAX);
    }

    private void runWithin(long interval) {
        long due = Clock.now() + Math.min(interval, INTERVAL_MAX);
        if (due < timerDue) {
            timer.close();
            timerDue = due;
            timer = loop.after(due - Clock.now(), this::run);
        }
    }

    /** After an error, the next round tries again. */
    private void run() {
        // A parent comes first, so that its children report its end as their cause.
        Map<Long, HeldLease> held = new LinkedHashMap<>();
        children.values().forEach(child -> addWithAncestors(child, held));
        Set<Long> ids = new LinkedHashSet<>(held.keySet());
        ids.addAll(orphans.keySet());
        ids.addAll(orphans.values());
        List<CompletableFuture<?>> checks = new ArrayList<>();
        for (List<Long> batch : LeaseCalls.batches(new ArrayList<>(ids))) {
            checks.add(calls.list(ListRequest.newBuilder().addAllIds(batch).build()).thenAccept(found -> compare(batch, held, found)));
        }
        Futures.always(Futures.all(checks), () -> {
            timerDue = Long.MAX_VALUE;
            if (!children.isEmpty() || !orphans.isEmpty()) {
                runWithin(children.values().stream().mapToLong(child -> child.renewed().ttl / 3).min().orElse(INTERVAL_MAX));
            }
        });
    }

    private static void addWithAncestors(@Nullable HeldLease lease, Map<Long, HeldLease> all) {
        if (lease != null && !all.containsKey(lease.id)) {
            addWithAncestors(lease.parent, all);
            all.put(lease.id, lease);
        }
    }

    private void compare(List<Long> asked, Map<Long, HeldLease> held, ListResponse found) {
        Set<Long> missing = new LinkedHashSet<>(asked);
        found.getLeasesList().forEach(lease -> {
            missing.remove(lease.getId());
            if (orphans.containsKey(lease.getId()) && !children.containsKey(lease.getId())) {
                revoker.release(lease.getId(), "", Grants.UNANSWERED);
            }
        });
        orphans.values().removeIf(missing::contains);
        for (long id : missing) {
            HeldLease lease = held.get(id);
            if (lease != null && lease.clusterId == found.getHeader().getClusterId()) {
                lease.hold.lose(Loss.Kind.LEASE_ENDED);
            }
        }
    }
}
