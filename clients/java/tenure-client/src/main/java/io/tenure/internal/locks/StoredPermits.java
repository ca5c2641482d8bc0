package io.tenure.internal.locks;

import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.CompactedException;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.RequestOp;
import io.tenure.etcd.TxnRequest;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.leases.Core;
import io.tenure.internal.net.Rpc;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Futures;
import java.util.Arrays;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;

/**
 * Compares the number of permits that a caller asks for with the one in the semaphore's key NAME. It also accepts earlier values of that
 * key, so that a resize does not break programs that still pass the old number.
 */
final class StoredPermits {
    /** A longer history counts as a match. */
    private static final int HISTORY_STEPS_MAX = 16;
    /** Limits the memory of a session with many resized semaphores. A forgotten one only costs its reads again. */
    private static final int ACCEPTED_MAX = 1024;

    private final Core core;
    /** The name, create revision and asked number of each match in a history, the oldest first. */
    private final Set<List<Object>> accepted = new LinkedHashSet<>();

    StoredPermits(Core core) {
        this.core = core;
    }

    /** Stores the number if the key is missing. Returns the number that applies. */
    CompletableFuture<Long> agree(ByteString name, long asked) {
        TxnRequest txn = TxnRequest.newBuilder()
                .addCompare(Ops.createdAt(KeyRange.of(name), 0))
                .addSuccess(Ops.put(name, Queues.number(asked), 0))
                .addFailure(Ops.read(name))
                .build();
        return core.cluster.call(Rpc.TXN, txn).thenCompose(response -> {
            long stored = response.getSucceeded() ? asked : Queues.numberIn(Ops.found(response, 0));
            if (stored == asked) {
                return completedFuture(stored);
            }
            requireNoOtherData(Ops.found(response, 0));
            return accepts(Ops.found(response, 0).get(0), asked).thenApply(isAccepted -> {
                Arguments.require(isAccepted, "the semaphore " + Arguments.quote(name) + " has " + stored + " permits, not " + asked
                        + "; use the same number, or resize it");
                return stored;
            });
        });
    }

    static CompletableFuture<Void> resize(Core core, List<ByteString> names, long permits) {
        RequestOp[] reads = names.stream().map(Ops::read).toArray(RequestOp[]::new);
        RequestOp[] puts = names.stream().map(name -> Ops.put(name, Queues.number(permits), 0)).toArray(RequestOp[]::new);
        return core.cluster.call(Rpc.TXN, Ops.all(reads)).thenCompose(response -> {
            for (int at = 0; at < reads.length; at++) {
                requireNoOtherData(Ops.found(response, at));
            }
            return Futures.withoutValue(core.store.commit(Ops.all(puts)));
        });
    }

    private static void requireNoOtherData(List<KeyValue> found) {
        for (KeyValue key : found) {
            Arguments.require(Queues.numberIn(found) > 0,
                    "the key " + Arguments.quote(key.getKey()) + " has other data; choose another name for the semaphore");
        }
    }

    private CompletableFuture<Boolean> accepts(KeyValue current, long asked) {
        List<Object> match = Arrays.asList(current.getKey(), current.getCreateRevision(), asked);
        if (accepted.contains(match)) {
            return completedFuture(true);
        }
        CompletableFuture<Boolean> search = searchBefore(current, asked, HISTORY_STEPS_MAX);
        return Futures.recover(search, CompactedException.class, compacted -> completedFuture(true)).thenApply(isFound -> {
            if (isFound && accepted.add(match) && accepted.size() > ACCEPTED_MAX) {
                accepted.remove(accepted.iterator().next());
            }
            return isFound;
        });
    }

    private CompletableFuture<Boolean> searchBefore(KeyValue later, long asked, int stepsLeft) {
        if (later.getVersion() <= 1 || stepsLeft == 0) {
            return completedFuture(later.getVersion() > 1);
        }
        return core.store.read(KeyRange.of(later.getKey()).range().setRevision(later.getModRevision() - 1)).thenCompose(earlier -> {
            // Without the earlier version, the history is incomplete, as after a compaction.
            boolean matches = earlier.getKvsCount() == 0 || Queues.numberIn(earlier.getKvsList()) == asked;
            return matches ? completedFuture(true) : searchBefore(earlier.getKvs(0), asked, stepsLeft - 1);
        });
    }
}
