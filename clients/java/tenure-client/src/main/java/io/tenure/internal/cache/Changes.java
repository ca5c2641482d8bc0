package io.tenure.internal.cache;

import com.google.protobuf.ByteString;
import io.tenure.etcd.Compare;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.RequestOp;
import io.tenure.etcd.TxnRequest;
import io.tenure.etcd.TxnResponse;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.leases.Core;
import io.tenure.internal.runtime.Futures;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import org.jspecify.annotations.Nullable;

/**
 * Records the evictions and puts of {@link SharedCaches} in the cluster, and builds the conditions under which a value may be stored.
 *
 * <p>A <i>group</i> is a whole cache, or the entries with the same hash. Each change writes the <i>stamp</i> of its group. A <i>guard</i>
 * says that a database transaction, its <i>writer</i>, is changing the group. The <i>epoch</i> is a random value, whose deletion counts as
 * a change of everything. See docs/internals/decisions/0036-spring-caches.md.
 */
final class Changes {
    /** Limits the number of stamps. A change also discards the running loads of the other keys in its group. */
    private static final int GROUP_COUNT = 16_384;

    private final Core core;
    private final String prefix;
    private final ByteString epochKey;
    private volatile Version current = Version.UNKNOWN;

    Changes(Core core, String prefix) {
        this.core = core;
        this.prefix = prefix;
        epochKey = key("epoch");
    }

    /** A null key stands for the whole cache. */
    static String group(String cache, @Nullable String key) {
        return key == null ? "all-" + cache : Integer.toString(Math.floorMod((cache + "/" + key).hashCode(), GROUP_COUNT));
    }

    /** Any thread may call this. A version that is too old is safe, because it only discards more values. */
    Version current() {
        return current;
    }

    void advance(long revision) {
        Version known = current;
        current = new Version(known.epoch, Math.max(known.revision, revision));
    }

    /** Reads the epoch, and creates it if it is missing. */
    CompletableFuture<Void> refresh() {
        long before = current.revision;
        return core.store.read(KeyRange.of(epochKey).range()).thenCompose(found -> {
            if (found.getKvsCount() == 0) {
                RequestOp create = Ops.put(epochKey, ByteString.copyFromUtf8(UUID.randomUUID().toString()), 0);
                return core.store.commit(Ops.all(create).toBuilder().addCompare(Ops.modifiedAt(epochKey, 0)).build())
                        .thenCompose(created -> refresh());
            }
            long revision = found.getHeader().getRevision();
            // Revisions go back if the cluster's data is replaced.
            long newest = revision < before ? revision : Math.max(revision, current.revision);
            current = new Version(found.getKvs(0).getValue(), newest);
            return Futures.done();
        });
    }

    /** Returns the operations that record a change, and remove the guard of its writer. The writer is 0 outside transactions. */
    TxnRequest stamp(String group, long writer) {
        return Ops.all(Ops.put(stampKey(group), ByteString.EMPTY, 0), Ops.delete(KeyRange.of(guardKey(group, writer))));
    }

    /** Replaces a stamp or guard in a full store, which accepts only deletions. */
    TxnRequest endEpoch() {
        return Ops.all(Ops.delete(KeyRange.of(epochKey)));
    }

    /** The guard has no lease. It must not disappear without a stamp, because its writer may have committed before it crashed. */
    TxnRequest guard(String group, long writer) {
        ByteString id = ByteString.copyFromUtf8(Long.toHexString(writer));
        return Ops.all(Ops.put(guardKey(group, writer), id, 0), Ops.put(key("writers/").concat(id), ByteString.EMPTY, writer));
    }

    TxnRequest.Builder ifUnchanged(List<String> groups, Version since) {
        TxnRequest.Builder txn = TxnRequest.newBuilder().addCompare(Ops.hasValue(epochKey, since.epoch));
        for (String group : groups) {
            txn.addCompare(Ops.modifiedAt(stampKey(group), since.revision + 1).toBuilder().setResult(Compare.CompareResult.LESS));
        }
        return txn;
    }

    /** Requires that no other writer has a guard. Pass the response to {@link #removeAbandonedGuards}. */
    TxnRequest ifUnguarded(List<String> groups, long writer) {
        TxnRequest.Builder txn = TxnRequest.newBuilder();
        for (String group : groups) {
            KeyRange all = KeyRange.prefix(key("guards/" + group + "/"));
            ByteString own = guardKey(group, writer);
            txn.addCompare(Ops.createdAt(all, 0).toBuilder().setRangeEnd(own));
            txn.addCompare(Ops.createdAt(all, 0).toBuilder().setKey(own.concat(ByteString.copyFromUtf8("\0"))));
            txn.addFailure(Ops.read(all.range()));
        }
        return txn.build();
    }

    /** Starts to replace the guards of ended writers with stamps. Returns whether the transaction has met any guard. */
    boolean removeAbandonedGuards(List<String> groups, TxnResponse failed) {
        boolean isGuarded = false;
        for (int i = 0; i < groups.size(); i++) {
            for (KeyValue guard : Ops.found(failed, i)) {
                isGuarded = true;
                core.store.commit(Ops.all(Ops.put(stampKey(groups.get(i)), ByteString.EMPTY, 0), Ops.delete(KeyRange.of(guard.getKey())))
                        .toBuilder().addCompare(Ops.exists(guard.getKey()))
                        .addCompare(Ops.modifiedAt(key("writers/").concat(guard.getValue()), 0)).build());
            }
        }
        return isGuarded;
    }

    private ByteString stampKey(String group) {
        return key("stamps/" + group);
    }

    private ByteString guardKey(String group, long writer) {
        return key("guards/" + group + "/" + Long.toHexString(writer));
    }

    private ByteString key(String name) {
        return ByteString.copyFromUtf8(prefix + name);
    }
}
