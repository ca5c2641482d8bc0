package io.tenure.internal.keys;

import com.google.protobuf.ByteString;
import io.tenure.etcd.Compare;
import io.tenure.etcd.DeleteRangeRequest;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.PutRequest;
import io.tenure.etcd.RangeRequest;
import io.tenure.etcd.RequestOp;
import io.tenure.etcd.TxnRequest;
import io.tenure.etcd.TxnResponse;
import java.util.Arrays;
import java.util.List;
import java.util.stream.Stream;

/** Builds the comparisons and operations of etcd's transactions, and reads their responses. */
public final class Ops {
    private Ops() {}

    /** The revision of a missing key is 0. */
    public static Compare createdAt(KeyRange keyRange, long revision) {
        return compare(keyRange.key, Compare.CompareTarget.CREATE).setRangeEnd(keyRange.end).setCreateRevision(revision).build();
    }

    public static Compare modifiedAt(ByteString key, long revision) {
        return compare(key, Compare.CompareTarget.MOD).setModRevision(revision).build();
    }

    public static Compare hasValue(ByteString key, ByteString value) {
        return allHaveValue(KeyRange.of(key), value);
    }

    public static Compare allHaveValue(KeyRange keyRange, ByteString value) {
        return compare(keyRange.key, Compare.CompareTarget.VALUE).setRangeEnd(keyRange.end).setValue(value).build();
    }

    public static Compare noneCreatedAfter(KeyRange keyRange, long revision) {
        return createdAt(keyRange, revision + 1).toBuilder().setResult(Compare.CompareResult.LESS).build();
    }

    public static Compare exists(ByteString key) {
        return versionAbove(key, 0);
    }

    public static Compare leaseIsActive(long id, long leftMillis) {
        return versionAbove(ByteString.copyFromUtf8("\0lease/" + Long.toHexString(id)), leftMillis);
    }

    private static Compare versionAbove(ByteString key, long version) {
        return compare(key, Compare.CompareTarget.VERSION).setResult(Compare.CompareResult.GREATER).setVersion(version).build();
    }

    private static Compare.Builder compare(ByteString key, Compare.CompareTarget target) {
        return Compare.newBuilder().setKey(key).setTarget(target);
    }

    public static RequestOp read(RangeRequest.Builder range) {
        return RequestOp.newBuilder().setRequestRange(range).build();
    }

    public static RequestOp read(ByteString key) {
        return read(KeyRange.of(key).range());
    }

    public static RequestOp put(ByteString key, ByteString value, long lease) {
        return put(PutRequest.newBuilder().setKey(key).setValue(value).setLease(lease));
    }

    public static RequestOp put(PutRequest.Builder put) {
        return RequestOp.newBuilder().setRequestPut(put).build();
    }

    /** Writes a key again, to wake those that watch it. */
    public static RequestOp touch(ByteString key) {
        return put(PutRequest.newBuilder().setKey(key).setIgnoreValue(true).setIgnoreLease(true));
    }

    public static RequestOp delete(KeyRange keyRange) {
        return RequestOp.newBuilder()
                .setRequestDeleteRange(DeleteRangeRequest.newBuilder().setKey(keyRange.key).setRangeEnd(keyRange.end)).build();
    }

    /** Never deletes a later key of the same name, even if a member applies it late. */
    public static TxnRequest deleteIfCreatedAt(ByteString key, long revision) {
        return TxnRequest.newBuilder().addCompare(createdAt(KeyRange.of(key), revision)).addSuccess(delete(KeyRange.of(key))).build();
    }

    public static RequestOp nested(TxnRequest txn) {
        return RequestOp.newBuilder().setRequestTxn(txn).build();
    }

    /** Returns the response to the only operation, which is a transaction. */
    public static TxnResponse unnest(TxnResponse outer) {
        return outer.getResponses(0).getResponseTxn().toBuilder().setHeader(outer.getHeader()).build();
    }

    /** Returns a transaction without conditions. */
    public static TxnRequest all(RequestOp... ops) {
        return TxnRequest.newBuilder().addAllSuccess(Arrays.asList(ops)).build();
    }

    public static boolean writes(TxnRequest txn) {
        return Stream.concat(txn.getSuccessList().stream(), txn.getFailureList().stream())
                .anyMatch(op -> op.hasRequestTxn() ? writes(op.getRequestTxn()) : !op.hasRequestRange());
    }

    /** Returns the keys that one operation has read. */
    public static List<KeyValue> found(TxnResponse response, int index) {
        return response.getResponses(index).getResponseRange().getKvsList();
    }
}
