package io.tenure.internal.services;

import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.Loss;
import io.tenure.NotFoundException;
import io.tenure.TenureException;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.RequestOp;
import io.tenure.etcd.ResponseHeader;
import io.tenure.etcd.TxnResponse;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.HeldLease;
import io.tenure.internal.runtime.Futures;
import io.tenure.services.DeregisteredException;
import io.tenure.services.Health;
import io.tenure.v1.Lease;
import io.tenure.v1.ListRequest;
import io.tenure.v1.RevokeRequest;
import io.tenure.v1.State;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;

/** Reads the key of an instance and repairs it, by the rules in clients/spec/formats.md. Its rounds do not overlap. */
final class Registrar {
    /** Decides which process is listed if several are equally healthy. */
    private enum Role {
        /** It has not been listed yet, so it is newer than the process that is. */
        NEWCOMER,
        /** It has been listed, and knows of no newer process. */
        INCUMBENT,
        /** It is listed only while a newer process is missing or not healthy. */
        STAND_IN
    }

    final KeyRange keyRange;

    private final Core core;
    private final ServiceSpec service;
    private final String id;
    private final InstanceLease lease;
    private Role role = Role.NEWCOMER;
    /** The last lease that was attached to the key, or may have been. */
    private long attached;
    /** The revision of the last write that is known to have succeeded. */
    private long written;

    Registrar(Core core, ServiceSpec service, String id, InstanceLease lease) {
        this.core = core;
        this.service = service;
        this.id = id;
        this.lease = lease;
        keyRange = KeyRange.of(Scope.instanceKey(service.name + "/" + id));
    }

    /** Returns a revision at which the instance is listed. It asks for the health late, because a lease can take long to come back. */
    CompletableFuture<ResponseHeader> round(Supplier<Health> health) {
        return core.store.read(keyRange.range()).thenCompose(read -> {
            // A missing key has the revision 0 and no lease.
            KeyValue key = read.getKvsCount() == 0 ? KeyValue.getDefaultInstance() : read.getKvs(0);
            long revision = read.getHeader().getRevision();
            return lease.check(key.getLease()).thenCompose(reason -> {
                boolean wasRestored = revision < written;
                if (reason.equals(InstanceLease.DEREGISTERED) && !wasRestored) {
                    throw new DeregisteredException("an operator has deregistered the instance; to list it, register it again");
                } else if (reason.equals(InstanceLease.REPLACED)) {
                    role = Role.STAND_IN;
                }
                written = Math.min(written, revision);
                // A key from before the last write has come back with a restore.
                boolean hasRival = key.getLease() != 0 && key.getLease() != attached && key.getModRevision() > written;
                return hasRival ? compete(key, health.get()) : repair(key, health.get());
            }).thenApply(done -> read.getHeader().toBuilder().setRevision(Math.max(written, revision)).build());
        });
    }

    private CompletableFuture<Void> compete(KeyValue key, Health health) {
        return rowOf(key.getLease()).thenCompose(row -> {
            Value rival = Value.decode(id, key.getValue());
            if (role == Role.INCUMBENT && !rival.isStandIn) {
                role = Role.STAND_IN;
            }
            boolean isRivalCritical = rival.health.isCritical() || !row.isPresent() || row.get().getState() == State.LATE;
            if (isRivalCritical == health.isCritical() ? role != Role.STAND_IN : isRivalCritical) {
                return write(key, health);
            }
            // A deregistration arrives as the end of the lease.
            return lease.ensure().thenRun(() -> {
                throw new TenureException("another process is listed with the ID of this instance; to list both, set different IDs");
            });
        });
    }

    private CompletableFuture<Void> repair(KeyValue key, Health health) {
        return Futures.recover(write(key, health), TenureException.class, error -> {
            if (!health.isCritical() || key.getModRevision() == 0 || Value.decode(id, key.getValue()).health.isCritical()) {
                throw error;
            }
            // A full store still accepts this. If it fails too, the next round tries again.
            return swap(key, Ops.delete(keyRange)).handle((response, ignored) -> {
                throw error;
            });
        });
    }

    private CompletableFuture<Void> write(KeyValue key, Health health) {
        return lease.ensure().thenCompose(own -> {
            attached = own.id;
            ByteString value = Value.encode(service, health, role == Role.STAND_IN);
            return key.getLease() == own.id && key.getValue().equals(value) ? completedFuture(key.getModRevision()) : put(key, value, own);
        }).thenCompose(revision -> {
            written = revision;
            role = role == Role.NEWCOMER ? Role.INCUMBENT : role;
            boolean hasReplaced = key.getLease() != 0 && key.getLease() != attached && !health.isCritical() && role != Role.STAND_IN;
            return hasReplaced ? dismiss(key.getLease()) : Futures.done();
        });
    }

    private CompletableFuture<Long> put(KeyValue key, ByteString value, HeldLease own) {
        return Futures.recover(swap(key, Ops.put(keyRange.key, value, own.id)), NotFoundException.class, error -> {
            own.hold.lose(Loss.Kind.LEASE_ENDED);
            throw error;
        }).thenApply(response -> {
            if (!response.getSucceeded()) {
                throw new TenureException("the key of the instance has changed during its registration");
            }
            return response.getHeader().getRevision();
        });
    }

    private CompletableFuture<TxnResponse> swap(KeyValue key, RequestOp change) {
        return core.store.commit(Ops.all(change).toBuilder().addCompare(Ops.modifiedAt(keyRange.key, key.getModRevision())).build());
    }

    /** Other programs may attach more keys to a lease. After an error, the lease expires when its process has ended. */
    private CompletableFuture<Void> dismiss(long previous) {
        RevokeRequest request = RevokeRequest.newBuilder().addIds(previous).setReason(InstanceLease.REPLACED).build();
        return Futures.recover(rowOf(previous).thenCompose(row -> {
            return row.isPresent() && row.get().getKeyCount() == 0 ? Futures.withoutValue(core.calls.revoke(request)) : Futures.done();
        }), TenureException.class, error -> Futures.done());
    }

    private CompletableFuture<Optional<Lease>> rowOf(long leaseId) {
        return core.calls.list(ListRequest.newBuilder().addIds(leaseId).build())
                .thenApply(found -> found.getLeasesList().stream().findFirst());
    }
}
