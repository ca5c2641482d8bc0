package io.tenure.internal.pools;

import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.HeldLease;
import io.tenure.internal.net.Rpc;
import io.tenure.internal.runtime.Futures;
import io.tenure.v1.ReleaseSlotsRequest;
import io.tenure.v1.ReleaseSlotsResponse;
import io.tenure.v1.SlotToken;
import java.util.ArrayDeque;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;

/** Tells the cluster which slots a {@link Term} gives up, and that it is leaving. It makes one call at a time, and runs on the loop. */
final class Releases {
    private static final Rpc<ReleaseSlotsRequest, ReleaseSlotsResponse> RELEASE =
            Rpc.unary("tenure.v1.Pools/Release", ReleaseSlotsRequest.getDefaultInstance(), ReleaseSlotsResponse.getDefaultInstance());
    private static final int BATCH_MAX = 256;
    private static final long RETRY_PAUSE_MAX = 2 * SECOND;

    private final Core core;
    private final String pool;
    private final HeldLease lease;
    /** Has a few entries for each assignment at most. */
    private final Queue<SlotToken> unsent = new ArrayDeque<>();
    /** Completes when nothing is left to send. */
    private CompletableFuture<Void> sent = Futures.done();
    private boolean isDraining;
    private boolean hasSentDrain;

    Releases(Core core, String pool, HeldLease lease) {
        this.core = core;
        this.pool = pool;
        this.lease = lease;
    }

    void add(int slot, long token) {
        unsent.add(SlotToken.newBuilder().setSlot(slot).setToken(token).build());
        start();
    }

    void drain() {
        isDraining = true;
        start();
    }

    private void start() {
        if (sent.isDone()) {
            sent = new CompletableFuture<>();
            // A closing client does not revoke a session in which work still runs. The other slots must still pass on.
            Futures.always(sent, core.loop.onClose(() -> sent)::close);
            sendNext();
        }
    }

    private void sendNext() {
        if ((unsent.isEmpty() && hasSentDrain == isDraining) || !(lease.hold.isHeld() || lease.hold.expiresAtClose())) {
            sent.complete(null);
            return;
        }
        ReleaseSlotsRequest.Builder batch = ReleaseSlotsRequest.newBuilder().setPool(pool).setLease(lease.id).setDrain(isDraining);
        while (batch.getSlotsCount() < BATCH_MAX && !unsent.isEmpty()) {
            batch.addSlots(unsent.remove());
        }
        hasSentDrain = isDraining;
        ReleaseSlotsRequest request = batch.build();
        // Without a permission, the renewals fail too, which ends the retries.
        Futures.always(
                core.loop.retry(() -> core.cluster.call(RELEASE, request), error -> lease.hold.isHeld(), RETRY_PAUSE_MAX), this::sendNext);
    }
}
