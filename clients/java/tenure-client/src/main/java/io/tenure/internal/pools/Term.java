package io.tenure.internal.pools;

import com.google.protobuf.ByteString;
import io.tenure.Loss;
import io.tenure.etcd.KeyValue;
import io.tenure.internal.cache.ObservedCopy;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.HeldLease;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Clock;
import java.util.HashMap;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.function.BooleanSupplier;

/**
 * One period in which a {@link Worker} is in its pool, with a session of its own. It follows the worker's <i>assignments</i>: keys in which
 * the cluster's leader says whether to work on a slot. It runs on the loop.
 */
final class Term {
    private static final ByteString WORK = ByteString.copyFromUtf8("work");
    private static final ByteString LOST = ByteString.copyFromUtf8("lost");

    final HeldLease lease;
    /** The slots that need a thread. The worker's thread takes them. It has at most one entry for each slot. */
    final Queue<SlotHandle> unstarted = new ConcurrentLinkedQueue<>();

    private final Core core;
    private final String pool;
    private final long closeTimeout;
    private final BooleanSupplier isShuttingDown;
    private final ByteString prefix;
    private final ObservedCopy keys;
    private final Releases releases;
    /** The slots whose work has not ended, including the unstarted ones. */
    private final Map<Integer, SlotHandle> running = new HashMap<>();
    private final Map<Integer, Long> lastTokens = new HashMap<>();
    private Map<Integer, KeyValue> assignments = new HashMap<>();
    private long comparedAt;
    private CompletableFuture<Boolean> awaited = new CompletableFuture<>();
    private boolean isLeaving;

    Term(Core core, String pool, HeldLease lease, long closeTimeout, BooleanSupplier isShuttingDown) {
        this.core = core;
        this.pool = pool;
        this.lease = lease;
        this.closeTimeout = closeTimeout;
        this.isShuttingDown = isShuttingDown;
        prefix = PoolKeys.worker(pool, lease.id);
        keys = new ObservedCopy(core, prefix, this::compareKeys);
        releases = new Releases(core, pool, lease);
    }

    /** Follows the assignments until the session ends. */
    CompletableFuture<Void> start() {
        lease.hold.onAtRisk(core.loop, this::leave);
        lease.hold.untilEnd(new CompletableFuture<>(), () -> {
            leave();
            keys.close();
        });
        return keys.start();
    }

    /** Completes with true when there are unstarted slots, and with false when the worker is leaving. */
    CompletableFuture<Boolean> awaitSlots() {
        awaited = new CompletableFuture<>();
        if (isLeaving || !unstarted.isEmpty()) {
            awaited.complete(!isLeaving);
        }
        return awaited;
    }

    private void compareKeys() {
        Map<Integer, KeyValue> before = assignments;
        assignments = new HashMap<>();
        boolean isWorker = false;
        for (KeyValue kv : keys.keys()) {
            String name = kv.getKey().substring(prefix.size()).toStringUtf8();
            int number = PoolKeys.number(name);
            if (number >= 0) {
                assignments.put(number, kv);
            }
            isWorker |= name.equals("address");
        }
        if (!isWorker || lease.hold.isAtRisk()) {
            leave();
        }
        running.values().stream().filter(slot -> !assignments.containsKey(slot.number())).forEach(SlotHandle::lose);
        // After a restore, the cluster can have an assignment again that the worker has released.
        boolean isReloaded = keys.isLoadedSince(comparedAt);
        comparedAt = Clock.now();
        assignments.forEach((number, assignment) -> {
            if (isReloaded || !assignment.equals(before.get(number))) {
                obey(number, assignment);
            }
        });
    }

    private void obey(int number, KeyValue assignment) {
        long token = assignment.getCreateRevision();
        ByteString order = assignment.getValue();
        SlotHandle current = running.get(number);
        if (current != null) {
            if (current.token() != token || order.equals(LOST)) {
                current.lose();
            } else if (!order.equals(WORK)) {
                current.stop();
            }
            if (current.token() == token) {
                return;
            }
        }
        if (!order.equals(WORK) || isLeaving || token <= lastTokens.getOrDefault(number, 0L)) {
            lastTokens.merge(number, token, Math::max);
            releases.add(number, token);
        } else if (current == null) {
            lastTokens.put(number, token);
            SlotHandle slot = new SlotHandle(core, lease, pool, number, token, this::ended);
            running.put(number, slot);
            unstarted.add(slot);
            awaited.complete(true);
        }
    }

    private void ended(SlotHandle slot) {
        running.remove(slot.number());
        releases.add(slot.number(), slot.token());
        KeyValue next = assignments.get(slot.number());
        if (next != null && next.getCreateRevision() != slot.token()) {
            // This assignment has waited for the end of the earlier work.
            obey(slot.number(), next);
        }
    }

    /** Tells all work to stop, and the cluster to assign no more slots. */
    void leave() {
        if (isLeaving) {
            return;
        }
        isLeaving = true;
        releases.drain();
        running.values().forEach(SlotHandle::stop);
        for (SlotHandle slot = unstarted.poll(); slot != null; slot = unstarted.poll()) {
            slot.end();
        }
        core.loop.unless(lease.hold.ended, closeTimeout, this::letExpire);
        awaited.complete(false);
    }

    /** A revoke would start the next holders while the work still runs. */
    private void letExpire() {
        if (!running.isEmpty() && lease.hold.lose(isShuttingDown.getAsBoolean() ? Loss.Kind.CLIENT_CLOSED : Loss.Kind.HELD_TOO_LONG)) {
            core.loop.log.warn("letting the slots in the pool " + Arguments.quote(pool) + " expire: their work still runs");
        }
    }

    /** Ends the session, and with it all claims. No work may run. */
    CompletableFuture<Void> revoke() {
        return core.grants.release(lease, "");
    }
}
