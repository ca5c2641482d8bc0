package io.tenure.internal.web;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.NotFoundException;
import io.tenure.etcd.RequestOp;
import io.tenure.etcd.TxnRequest;
import io.tenure.etcd.TxnResponse;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.leases.Core;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.webdata.Limits;
import io.tenure.v1.Lease;
import io.tenure.v1.ListRequest;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.OptionalLong;
import java.util.concurrent.CompletableFuture;

/** Replaces a stored web session with a changed one, and moves it to another lease if its times require that. */
final class SessionWriter {
    private static final long LIFETIME_MILLIS_MIN = 100;

    private final Core core;
    private final SessionLeases leases;
    /** 0 means no limit. */
    private final long lifetimeMillis;

    SessionWriter(Core core, SessionLeases leases, long lifetimeMillis) {
        this.core = core;
        this.leases = leases;
        this.lifetimeMillis = lifetimeMillis;
    }

    /** Returns the session's lease, or nothing if the session was changed after this revision. */
    CompletableFuture<OptionalLong> replace(Document before, long revision, Document after) {
        return leaseFor(before, after).thenCompose(lease -> write(before, after.on(lease), revision)
                .thenApply(isWritten -> isWritten ? OptionalLong.of(lease) : OptionalLong.empty()));
    }

    private CompletableFuture<Long> leaseFor(Document before, Document after) {
        long idle = after.idleMillis();
        if (lifetimeMillis != 0 && before.content().user().isEmpty() && !after.content().user().isEmpty()) {
            return grant(idle, lifetimeMillis).thenApply(Lease::getId);
        } else if (idle < before.idleMillis()) {
            return shorten(before.leaseId(), idle);
        }
        return (idle == before.idleMillis() ? Futures.done() : leases.extend(before.leaseId(), idle)).thenApply(done -> before.leaseId());
    }

    /** The server never shortens the remaining time of a lease, so the session needs a new one. */
    private CompletableFuture<Long> shorten(long lease, long idle) {
        return core.calls.list(ListRequest.newBuilder().addIds(lease).build()).thenCompose(found -> {
            if (found.getLeasesCount() == 0) {
                // The key has moved or is gone, so the write finds a conflict.
                return completedFuture(lease);
            }
            return restOfLifetime(found.getLeases(0)).thenCompose(rest -> grant(idle, rest)).thenApply(Lease::getId);
        });
    }

    private CompletableFuture<Long> restOfLifetime(Lease old) {
        if (old.getLifetimeMs() == 0) {
            return completedFuture(0L);
        }
        // The date of a grant shows the server's clock, which may differ from that of this machine.
        return grant(Limits.MILLIS_MIN + core.cluster.timeout / MILLISECOND, 0).thenApply(probe -> {
            long age = Math.max(probe.getGrantedAtUnixMs() - old.getGrantedAtUnixMs(), 0);
            return Math.max(old.getLifetimeMs() - age, LIFETIME_MILLIS_MIN);
        });
    }

    private CompletableFuture<Lease> grant(long idle, long lifetime) {
        return leases.grant(idle, lifetime, Collections.emptyMap());
    }

    private CompletableFuture<Boolean> write(Document before, Document after, long revision) {
        List<RequestOp> writes = writes(before, after);
        if (writes.isEmpty()) {
            return completedFuture(true);
        }
        ByteString key = before.namespace.key(before.id());
        TxnRequest txn = TxnRequest.newBuilder().addCompare(Ops.modifiedAt(key, revision)).addAllSuccess(writes).build();
        CompletableFuture<Boolean> outcome = core.store.commit(txn).thenApply(TxnResponse::getSucceeded);
        // If the lease has just expired, the next read shows whether the session has ended.
        return Futures.recover(outcome, NotFoundException.class, error -> completedFuture(false)).thenApply(isWritten -> {
            if (before.leaseId() != after.leaseId()) {
                core.revoker.release(isWritten ? before.leaseId() : after.leaseId(), "", "");
            }
            return isWritten;
        });
    }

    private static List<RequestOp> writes(Document before, Document after) {
        Map<ByteString, ByteString> obsolete = before.entries();
        List<RequestOp> writes = new ArrayList<>();
        after.entries().forEach((key, value) -> {
            if (!value.equals(obsolete.remove(key)) || before.leaseId() != after.leaseId()) {
                writes.add(Ops.put(key, value, after.leaseId()));
            }
        });
        obsolete.keySet().forEach(key -> writes.add(Ops.delete(KeyRange.of(key))));
        return writes;
    }
}
