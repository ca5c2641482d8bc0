package io.tenure.internal.web;

import com.google.protobuf.ByteString;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.RangeResponse;
import io.tenure.etcd.TxnRequest;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.LeaseCalls;
import io.tenure.internal.net.Errors;
import io.tenure.internal.net.Rpc;
import io.tenure.internal.runtime.Futures;
import io.tenure.v1.RevokeRequest;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;

/** Ends all web sessions that have a key in a range, by revoking their leases. It ignores keys that are created after its start. */
final class Ending {
    private final Core core;
    private final Namespace namespace;
    private final KeyRange keyRange;
    private final Set<ByteString> keys = new HashSet<>();

    Ending(Core core, Namespace namespace, KeyRange keyRange) {
        this.core = core;
        this.namespace = namespace;
        this.keyRange = keyRange;
    }

    /** Returns the number of sessions. */
    CompletableFuture<Integer> run() {
        return core.store.load(keyRange.range()).thenCompose(found -> {
            found.getKvsList().stream().filter(entry -> entry.getLease() != 0).forEach(entry -> keys.add(entry.getKey()));
            return revoke(found);
        }).thenApply(done -> keys.size());
    }

    /** Repeats until the keys are gone, because a concurrent change can move them to another lease. */
    private CompletableFuture<Void> revoke(RangeResponse found) {
        List<Long> leases = found.getKvsList().stream().filter(entry -> entry.getLease() != 0 && keys.contains(entry.getKey()))
                .map(KeyValue::getLease).collect(Collectors.toList());
        if (leases.isEmpty()) {
            return awaitCaches();
        }
        List<CompletableFuture<?>> revocations = new ArrayList<>();
        LeaseCalls.batches(leases).forEach(ids -> revocations.add(core.calls.revoke(RevokeRequest.newBuilder().addAllIds(ids).build())));
        return Futures.all(revocations).thenCompose(done -> core.store.load(keyRange.range())).thenCompose(this::revoke);
    }

    /** Another request may have ended a session that a strict cache still has. Only the response to a write waits for the caches. */
    private CompletableFuture<Void> awaitCaches() {
        TxnRequest nothing = Ops.all(Ops.delete(KeyRange.of(namespace.sessions())));
        // A user without this permission cannot have ended a session.
        return Errors.ignoreDenial(core.cluster.call(Rpc.TXN, nothing));
    }
}
