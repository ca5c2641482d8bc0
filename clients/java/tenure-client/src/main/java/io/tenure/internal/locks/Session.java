package io.tenure.internal.locks;

import static io.tenure.internal.runtime.Clock.MILLISECOND;

import com.google.protobuf.ByteString;
import io.tenure.UnavailableException;
import io.tenure.etcd.TxnRequest;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.keys.Span;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.HeldLease;
import io.tenure.internal.net.Doubt;
import io.tenure.internal.net.Rpc;
import io.tenure.internal.runtime.Futures;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/**
 * A lease with the callers that take locks on it. It deletes the claims that none of them has: a member that hung can apply a request to
 * enter long after the lock was released, and that claim would block the queue as long as the session lives.
 */
final class Session {
    private static final long SWEEP_PAUSE = 500 * MILLISECOND;
    /** Each name in doubt can cost a watch for the rest of the session. */
    private static final int MANY_NAMES = 16;

    final Core core;
    final HeldLease lease;
    final Lines lines;
    /** A session from before authentication was enabled belongs to no user, so no user may give it children. */
    boolean refusesChildren;

    /** Counts for each name the entries that may still be applied. */
    private final Map<ByteString, Integer> doubts;
    /** Has for each name that is being swept the signal to look again. */
    private final Map<ByteString, CompletableFuture<Void>> sweeps = new HashMap<>();

    Session(Core core, HeldLease lease) {
        this(core, lease, new Lines(core), new HashMap<>());
    }

    private Session(Core core, HeldLease lease, Lines lines, Map<ByteString, Integer> doubts) {
        this.core = core;
        this.lease = lease;
        this.lines = lines;
        this.doubts = doubts;
    }

    /** Continues with the same lease after its recovery. */
    Session recoveredAs(HeldLease recovered) {
        Session next = new Session(core, recovered, lines, doubts);
        doubts.keySet().forEach(next::sweepSoon);
        return next;
    }

    /** Says whether further entries should have write IDs. Their late copies do nothing, but they are slower. */
    boolean hasManyDoubts() {
        return doubts.size() >= MANY_NAMES;
    }

    /** Watches the session's key for a name until the doubt is settled. */
    void suspect(ByteString name, Doubt entries) {
        doubts.merge(name, 1, Integer::sum);
        sweepSoon(name);
        entries.quiet().thenRun(() -> {
            if (entries.isSettled()) {
                doubts.computeIfPresent(name, (key, count) -> count == 1 ? null : count - 1);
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
        Span key = Span.of(Queues.claimKey(name, lease.id));
        core.store.read(key.range()).thenCompose(found -> {
            if (found.getKvsCount() > 0) {
                return deleteIfUnused(name, Ops.deleteIfCreatedAt(key.key, found.getKvs(0).getCreateRevision()));
            } else if (!doubts.containsKey(name) && !again.isDone()) {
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
        Lines.Seat seat = lines.tryTakeKey(name);
        if (seat == null) {
            return Futures.done();
        }
        // No caller may take the key up while a deletion is on its way.
        return Futures.withoutValue(core.loop
                .retry(() -> core.cluster.call(Rpc.TXN, deletion), error -> error instanceof UnavailableException)
                .whenComplete((response, error) -> seat.leave(false)));
    }
}
