package io.tenure.internal.keys;

import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.CompactedException;
import io.tenure.TenureException;
import io.tenure.UnavailableException;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.RangeRequest;
import io.tenure.etcd.RangeResponse;
import io.tenure.etcd.ResponseHeader;
import io.tenure.etcd.TxnRequest;
import io.tenure.etcd.TxnResponse;
import io.tenure.internal.net.Cluster;
import io.tenure.internal.net.Errors;
import io.tenure.internal.net.Rpc;
import io.tenure.internal.runtime.Futures;
import io.tenure.v1.UpgradeStatusRequest;
import io.tenure.v1.UpgradeStatusResponse;
import java.util.concurrent.CompletableFuture;
import org.jspecify.annotations.Nullable;

/** Reads and writes keys. */
public final class Store {
    /** The loop parses a page in a few milliseconds. */
    private static final long PAGE_BYTES = 2 << 20;
    private static final long FIRST_PAGE_KEYS = 100;
    private static final long PAGE_KEYS_MAX = 5000;
    /** A request can limit only the number of keys. A page of large values would time out, or exhaust the memory for buffers. */
    private static final Rpc<RangeRequest, RangeResponse> PAGE = Rpc.RANGE.withResponseLimit(4 << 20);
    /** How much fewer keys are requested after a page was too large, and how much more at most after one that fit. */
    private static final long SHRINK_FACTOR = 16;
    private static final long GROWTH_FACTOR = 4;

    private final Cluster cluster;

    public Store(Cluster cluster) {
        this.cluster = cluster;
    }

    public CompletableFuture<RangeResponse> read(RangeRequest.Builder range) {
        return cluster.call(Rpc.RANGE, range.build());
    }

    public CompletableFuture<@Nullable KeyValue> get(ByteString key) {
        return read(KeyRange.of(key).range()).thenApply(response -> response.getKvsCount() == 0 ? null : response.getKvs(0));
    }

    /** Makes the cheapest linearizable read that a reader of the range may make. */
    public CompletableFuture<ResponseHeader> revision(KeyRange keyRange) {
        return read(KeyRange.of(keyRange.key).range().setCountOnly(true)).thenApply(RangeResponse::getHeader);
    }

    /** Reads all keys in pages, as of the revision in the header. The request must not sort them. */
    public CompletableFuture<RangeResponse> load(RangeRequest.Builder range) {
        return cluster.loop.retry(() -> {
            CompletableFuture<RangeResponse> result = new CompletableFuture<>();
            loadPage(range.clone().setLimit(FIRST_PAGE_KEYS), RangeResponse.newBuilder(), result);
            return result;
        }, error -> error instanceof CompactedException);
    }

    private void loadPage(RangeRequest.Builder range, RangeResponse.Builder all, CompletableFuture<RangeResponse> result) {
        Rpc<RangeRequest, RangeResponse> rpc = range.getLimit() == 1 ? Rpc.RANGE : PAGE;
        Futures.when(range.getLimit() > FIRST_PAGE_KEYS ? cluster.load(rpc, range.build()) : cluster.call(rpc, range.build()), page -> {
            if (!all.hasHeader()) {
                all.setHeader(page.getHeader()).setCount(page.getCount());
            }
            all.addAllKvs(page.getKvsList());
            if (page.getMore()) {
                int count = page.getKvsCount();
                range.setKey(KeyRange.after(page.getKvs(count - 1).getKey())).setRevision(all.getHeader().getRevision());
                long fitting = 1 + PAGE_BYTES * count / page.getSerializedSize();
                loadPage(range.setLimit(Math.min(fitting, Math.min(GROWTH_FACTOR * count, PAGE_KEYS_MAX))), all, result);
            } else {
                result.complete(all.build());
            }
        }, error -> {
            if (Errors.isResponseTooLarge(error)) {
                loadPage(range.setLimit(Math.max(range.getLimit() / SHRINK_FACTOR, 1)), all, result);
            } else {
                result.completeExceptionally(error);
            }
        });
    }

    /** A transaction that writes is applied at most once. It survives a failover if the cluster keeps receipts. */
    public CompletableFuture<TxnResponse> commit(TxnRequest txn) {
        if (!Ops.writes(txn)) {
            return cluster.call(Rpc.TXN, txn);
        }
        return cluster.onceWithId(
                txn.getSerializedSize(), id -> connection -> connection.send(Rpc.TXN.withWriteId(id), txn, cluster.timeout));
    }

    /** The ID changes when the cluster's data is replaced. It is empty if the server does not tell it, as etcd. */
    public CompletableFuture<String> historyId() {
        return Futures.recover(
                cluster.call(Rpc.UPGRADE_STATUS, UpgradeStatusRequest.getDefaultInstance()).thenApply(UpgradeStatusResponse::getHistoryId),
                TenureException.class, error -> error instanceof UnavailableException ? Futures.failed(error) : completedFuture(""));
    }
}
