package io.tenure.internal.locks;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static io.tenure.internal.runtime.Clock.SECOND;
import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.Loss;
import io.tenure.Subscription;
import io.tenure.UnavailableException;
import io.tenure.etcd.TxnRequest;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.HeldLease;
import io.tenure.internal.leases.Hold;
import io.tenure.internal.net.PendingAttempts;
import io.tenure.internal.net.Rpc;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Futures;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;

/**
 * A lease on which callers take locks. It also deletes orphans: keys in a lock's queue that belong to no caller. A member that hung can
 * create such a key long after the lock was released, and the key would block the queue as long as the session lives.
 */
final class Session {
    private static final long SWEEP_PAUSE = 500 * MILLISECOND;
    /** Each name with an unanswered request can cost a watch for the rest of the session. */
    private static final int MANY_NAMES = 16;
    /** Work that ignores interrupts often ends as soon as its calls fail. A closing client then still releases its lock. */
    private static final long LATE_END_WAIT_MAX = SECOND;

    final Core core;
    final HeldLease lease;
    final LocalQueues localQueues;
    final StoredPermits storedPermits;
    /** A session from before authentication was enabled belongs to no user, so no user may give it children. */
    boolean refusesChildren;

    /** The callers that may have a claim. */
    private final Set<Acquisition> acquisitions = new HashSet<>();
    private Subscription closer = () -> {};
    /** Counts for each name the entries that may still be applied. */
    private final Map<ByteString, Integer> pendingEntries;
    /** Has for each name that is being swept the signal to look again. */
    private final Map<ByteString, CompletableFuture<Void>> sweeps = new HashMap<>();

    Session(Core core, HeldLease lease) {
        this(core, lease, new LocalQueues(core), new HashMap<>());
    }

    private Session(Core core, HeldLease lease, LocalQueues localQueues, Map<ByteString, Integer> pendingEntries) {
        this.core = core;
        this.lease = lease;
        this.localQueues = localQueues;
        this.pendingEntries = pendingEntries;
        storedPermits = new StoredPermits(core);
    }

    /** Continues with the same lease after its recovery. */
    Session recoveredAs(HeldLease recovered) {
        Session next = new Session(core, recovered, localQueues, pendingEntries);
        pendingEntries.keySet().forEach(next::sweepSoon);
        return next;
    }

    void add(Acquisition acquisition) {
        core.grants.tellWitness(lease, true);
        if (acquisitions.isEmpty()) {
            closer = core.loop.onClose(this::releaseFinished);
        }
        acquisitions.add(acquisition);
    }

    void remove(Acquisition acquisition) {
        if (acquisitions.remove(acquisition) && acquisitions.isEmpty()) {
            closer.close();
        }
    }

    /** A closing client does not revoke a session in which work still runs. The other claims must then be deleted one by one. */
    private CompletableFuture<?> releaseFinished() {
        if (!lease.hold.expiresAtClose()) {
            return Futures.done();
        }
        lease.hold.lose(Loss.Kind.CLIENT_CLOSED);
        return Futures.all(new ArrayList<>(acquisitions).stream().map(this::releaseIfFinished).collect(Collectors.toList()));
    }

    private CompletableFuture<Boolean> releaseIfFinished(Acquisition acquisition) {
        Hold hold = acquisition.hold;
        if (!hold.expiresAtClose() || (!hold.isHeld() && hold.loss().kind() == Loss.Kind.RELEASED)) {
            return acquisition.leave();
        }
        return core.loop.atMost(core.work.hasTimedOut() ? LATE_END_WAIT_MAX : 0, acquisition.leaving).thenCompose(over -> {
            if (acquisition.leaving.isDone()) {
                return acquisition.leave();
            }
            core.loop.log.warn("letting the lock " + Arguments.quote(acquisition.spec.name()) + " expire: its work still runs");
            return completedFuture(false);
        });
    }

    /** Says whether further entries should have write IDs. Their late copies do nothing, but they are slower. */
    boolean hasManyPendingEntries() {
        return pendingEntries.size() >= MANY_NAMES;
    }

    /** Watches the session's key for a name until all attempts to create it have been answered. */
    void suspect(ByteString name, PendingAttempts entries) {
        pendingEntries.merge(name, 1, Integer::sum);
        sweepSoon(name);
        entries.quiet().thenRun(() -> {
            if (entries.isSettled()) {
                pendingEntries.computeIfPresent(name, (key, count) -> count == 1 ? null : count - 1);
                sweepSoon(name);
            }
        });
    }

    private void sweepSoon(ByteString name) {
        CompletableFuture<Void> again = sweeps.get(name);
        if (again == null) {
            sweep(name);
        } else {
            again.complete(null);
        }
    }

    private void sweep(ByteString name) {
        if (!lease.hold.isHeld()) {
            return;
        }
        CompletableFuture<Void> again = new CompletableFuture<>();
        sweeps.put(name, again);
        lease.hold.untilEnd(again, () -> again.complete(null));
        KeyRange key = KeyRange.of(Queues.claimKey(name, lease.id));
        core.store.read(key.range()).thenCompose(found -> {
            if (found.getKvsCount() > 0) {
                return deleteIfUnused(name, Ops.deleteIfCreatedAt(key.key, found.getKvs(0).getCreateRevision()));
            } else if (!pendingEntries.containsKey(name) && !again.isDone()) {
                sweeps.remove(name);
                return Futures.done();
            }
            core.watches.signal(key, lease.clusterId, found.getHeader().getRevision(), event -> true, again);
            return again;
        }).whenComplete((done, error) -> {
            again.complete(null);
            if (sweeps.containsKey(name)) {
                core.loop.after(SWEEP_PAUSE, () -> sweep(name));
            }
        });
    }

    private CompletableFuture<Void> deleteIfUnused(ByteString name, TxnRequest deletion) {
        LocalQueues.QueueSlot slot = localQueues.tryTakeKey(name);
        if (slot == null) {
            return Futures.done();
        }
        // No caller may take the key up while a deletion is on its way.
        return Futures.withoutValue(core.loop
                .retry(() -> core.cluster.call(Rpc.TXN, deletion), error -> error instanceof UnavailableException)
                .whenComplete((response, error) -> slot.leave(false)));
    }
}
