package io.tenure.internal.cache;

import com.google.protobuf.ByteString;
import io.tenure.StoreFullException;
import io.tenure.etcd.TxnRequest;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.keys.Store;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Futures;
import java.util.concurrent.CompletableFuture;

/**
 * Deletes the entries of {@link SharedCaches} after a restore of the cluster, because a backup can contain entries that were evicted later.
 * A key holds the history ID under which the entries were stored.
 */
final class SharedHistory {
    /** The ID whose entries can be trusted. An entry counts only if this was the same before its read, and after a later {@link #check}. */
    String id = "";

    private final Store store;
    private final ByteString key;
    private final TxnRequest deleteAll;
    private final Copy copy;

    SharedHistory(Store store, String prefix, TxnRequest deleteAll, Copy copy) {
        this.store = store;
        this.deleteAll = deleteAll;
        this.copy = copy;
        key = Arguments.key(prefix + "history");
    }

    CompletableFuture<Void> check() {
        return store.historyId().thenCompose(current -> current.isEmpty() || current.equals(id) ? Futures.done() : adopt(current));
    }

    private CompletableFuture<Void> adopt(String current) {
        ByteString value = ByteString.copyFromUtf8(current);
        return store.get(key).thenCompose(stored -> {
            if (stored != null && stored.getValue().equals(value)) {
                return Futures.done();
            }
            // Only the first instance deletes. A full store refuses the new ID.
            TxnRequest delete = deleteAll.toBuilder().addCompare(Ops.modifiedAt(key, stored == null ? 0 : stored.getModRevision())).build();
            return Futures.recover(store.commit(delete.toBuilder().addSuccess(Ops.put(key, value, 0)).build()),
                    StoreFullException.class, full -> store.commit(delete)).thenCompose(done -> Futures.done());
        }).thenRun(() -> {
            copy.clear();
            id = current;
        });
    }
}
