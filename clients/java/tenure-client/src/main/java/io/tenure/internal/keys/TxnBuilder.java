package io.tenure.internal.keys;

import static io.tenure.internal.runtime.Clock.MILLISECOND;

import io.tenure.KeyValue;
import io.tenure.Txn;
import io.tenure.TxnResult;
import io.tenure.etcd.Compare;
import io.tenure.etcd.RequestOp;
import io.tenure.etcd.TxnRequest;
import io.tenure.etcd.TxnResponse;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Loop;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/** Builds a transaction on a thread of the program, and sends it on the client's event loop. */
public final class TxnBuilder implements Txn {
    private final Loop loop;
    private final Function<TxnRequest, CompletableFuture<TxnResponse>> send;
    private final TxnRequest.Builder txn = TxnRequest.newBuilder();
    private boolean isOtherwise;

    public TxnBuilder(Loop loop, Function<TxnRequest, CompletableFuture<TxnResponse>> send) {
        this.loop = loop;
        this.send = send;
    }

    @Override
    public Txn ifPresent(String key) {
        return add(Ops.exists(Arguments.key(key)));
    }

    @Override
    public Txn ifAbsent(String key) {
        return ifModRevision(key, 0);
    }

    @Override
    public Txn ifValue(String key, byte[] value) {
        return add(Ops.hasValue(Arguments.key(key), Arguments.value(value)));
    }

    @Override
    public Txn ifModRevision(String key, long revision) {
        return add(Ops.modifiedAt(Arguments.key(key), revision));
    }

    @Override
    public Txn ifLeaseActive(long leaseId, Duration left) {
        return add(Ops.leaseIsActive(leaseId, Arguments.nanos("time left", left) / MILLISECOND));
    }

    @Override
    public Txn put(String key, byte[] value, long leaseId) {
        return add(Ops.put(Arguments.key(key), Arguments.value(value), leaseId));
    }

    @Override
    public Txn delete(String key) {
        return add(Ops.delete(KeyRange.of(Arguments.key(key))));
    }

    @Override
    public Txn deletePrefix(String prefix) {
        Arguments.require(!Arguments.present("prefix", prefix).isEmpty(), "an empty prefix would delete all keys; pass a longer one");
        return add(Ops.delete(KeyRange.prefix(Arguments.text("prefix", prefix))));
    }

    @Override
    public Txn get(String key) {
        return add(Ops.read(Arguments.key(key)));
    }

    @Override
    public Txn list(String prefix) {
        return add(Ops.read(KeyRange.prefix(Arguments.text("prefix", prefix)).range()));
    }

    @Override
    public Txn otherwise() {
        isOtherwise = true;
        return this;
    }

    private Txn add(Compare condition) {
        Arguments.require(!isOtherwise, "conditions apply to the whole transaction; put them before otherwise()");
        txn.addCompare(condition);
        return this;
    }

    private Txn add(RequestOp op) {
        if (isOtherwise) {
            txn.addFailure(op);
        } else {
            txn.addSuccess(op);
        }
        return this;
    }

    @Override
    public CompletableFuture<TxnResult> commitAsync() {
        TxnRequest request = txn.build();
        return loop.submit(() -> send.apply(request).thenApply(Result::new));
    }

    private static final class Result implements TxnResult {
        private final TxnResponse response;

        Result(TxnResponse response) {
            this.response = response;
        }

        @Override
        public boolean succeeded() {
            return response.getSucceeded();
        }

        @Override
        public long revision() {
            return response.getHeader().getRevision();
        }

        @Override
        public List<KeyValue> reads() {
            List<KeyValue> reads = new ArrayList<>();
            response.getResponsesList().forEach(op -> reads.addAll(KeyView.listOf(op.getResponseRange().getKvsList())));
            return reads;
        }

        @Override
        public long deletedCount() {
            return response.getResponsesList().stream().mapToLong(op -> op.getResponseDeleteRange().getDeleted()).sum();
        }
    }
}
