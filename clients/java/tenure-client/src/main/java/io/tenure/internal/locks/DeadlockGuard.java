package io.tenure.internal.locks;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.etcd.KeyValue;
import io.tenure.etcd.TxnRequest;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.leases.Core;
import io.tenure.internal.net.Rpc;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * Runs the lock call of a thread that adds names to a lock that it holds, and ends the call's wait if it is part of a deadlock.
 *
 * <p>The guard looks for a rival that is behind this thread in the queue of a held name, and ahead of it in that of a new name. Claims do
 * not name their thread, but keys with the same mod revision have the same owner. So the guard writes all keys of its thread in one
 * transaction, and the guard of a rival can then recognize them. Other cycles are invisible, so a time limit ends those.
 *
 * <p>The order of the names cannot exclude a cycle. A thread that holds a and adds c deadlocks with waiters for {a, b} and {b, c}.
 */
final class DeadlockGuard {
    /** Most waits end before the first check. A random addition makes it unlikely that both sides of a deadlock give up. */
    private static final long CHECK_INTERVAL_MIN = 500 * MILLISECOND;
    /** How long a call without a timeout may block others while no claim ahead of it leaves. */
    private static final long STALL_MAX = 30 * SECOND;

    private final Core core;
    private final LockCall call;
    private final List<Acquisition> held;
    private final CompletableFuture<Acquisition> result;
    private int aheadCount = Integer.MAX_VALUE;
    private long stalledSince;

    private DeadlockGuard(Core core, LockCall call, List<Acquisition> held) {
        this.core = core;
        this.call = call;
        this.held = held;
        result = call.run();
    }

    static CompletableFuture<Acquisition> run(Core core, LockCall call, List<Acquisition> held) {
        DeadlockGuard guard = new DeadlockGuard(core, call, held);
        guard.checkLater();
        return guard.result;
    }

    private void checkLater() {
        long pause = CHECK_INTERVAL_MIN + ThreadLocalRandom.current().nextLong(CHECK_INTERVAL_MIN);
        core.loop.unless(result, pause, () -> Futures.always(check(), this::checkLater));
    }

    private CompletableFuture<Void> check() {
        Claim queued = call.queuedClaim();
        return read(held.stream().map(Acquisition::claim)).thenAcceptBoth(read(queued == null ? Stream.empty() : Stream.of(queued)),
                this::decide);
    }

    private CompletableFuture<List<Place>> read(Stream<Claim> claims) {
        return Futures.values(claims.flatMap(claim -> claim.spec.names.stream().map(name -> core.store.read(Queues.keyRange(name).range())
                .thenApply(queue -> Place.of(claim.token, Queues.claimsIn(name, queue))))))
                .thenApply(places -> places.stream().filter(Optional::isPresent).map(Optional::get).collect(Collectors.toList()));
    }

    private void decide(List<Place> holding, List<Place> waiting) {
        boolean hasLocalWaiters = held.stream().anyMatch(Acquisition::hasLocalWaiters);
        boolean blocksOthers = hasLocalWaiters || holding.stream().anyMatch(Place::mayBlockOthers);
        int count = waiting.stream().mapToInt(place -> place.ahead.size()).sum();
        if (!blocksOthers || count != aheadCount) {
            stalledSince = Clock.now();
        }
        aheadCount = count;
        // Without child leases, as on etcd, threads of one client wait for each other without claims.
        boolean mayHaveLocalCycle = hasLocalWaiters && waiting.isEmpty();
        boolean hasStalled = !call.hasTimeout && Clock.now() - stalledSince > STALL_MAX;
        if (mayHaveLocalCycle || hasCycle(holding, waiting) || hasStalled) {
            call.stopWaiting();
        } else if (blocksOthers) {
            writeTogether(Stream.concat(holding.stream(), waiting.stream()).map(place -> place.own).collect(Collectors.toList()));
        }
    }

    private static boolean hasCycle(List<Place> holding, List<Place> waiting) {
        Set<Long> waiters = holding.stream().flatMap(place -> place.rivalsIn(place.behind)).collect(Collectors.toSet());
        return waiting.stream().flatMap(place -> place.rivalsIn(place.ahead)).anyMatch(waiters::contains);
    }

    /** If it fails, the next check repeats it. */
    private void writeTogether(List<KeyValue> keys) {
        if (keys.stream().map(KeyValue::getModRevision).distinct().count() > 1) {
            TxnRequest.Builder txn = TxnRequest.newBuilder();
            keys.forEach(kv -> txn.addCompare(Ops.modifiedAt(kv.getKey(), kv.getModRevision())).addSuccess(Ops.touch(kv.getKey())));
            core.cluster.call(Rpc.TXN, txn.build());
        }
    }

    /** A key of the thread, and the other claims in its queue, the nearest first. */
    private static final class Place {
        final KeyValue own;
        final List<KeyValue> ahead;
        final List<KeyValue> behind;

        Place(List<KeyValue> queue, int index) {
            own = queue.get(index);
            ahead = new ArrayList<>(queue.subList(0, index));
            Collections.reverse(ahead);
            behind = queue.subList(index + 1, queue.size());
        }

        static Optional<Place> of(long token, List<KeyValue> queue) {
            int index = queue.stream().map(KeyValue::getCreateRevision).collect(Collectors.toList()).indexOf(token);
            return index < 0 ? Optional.empty() : Optional.of(new Place(queue, index));
        }

        boolean mayBlockOthers() {
            return own.getValue().equals(Queues.SHARED) ? rivalsIn(behind).findAny().isPresent() : !behind.isEmpty();
        }

        /** Returns the mod revisions of the claims that can never hold the lock together with this one. */
        Stream<Long> rivalsIn(List<KeyValue> others) {
            int peerCount = 0;
            while (!own.getValue().isEmpty() && peerCount < others.size() && others.get(peerCount).getValue().equals(own.getValue())) {
                peerCount++;
            }
            return others.stream().skip(peerCount).map(KeyValue::getModRevision);
        }
    }
}
