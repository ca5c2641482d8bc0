package io.tenure.internal.locks;

import com.google.protobuf.ByteString;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.RangeRequest;
import io.tenure.etcd.RangeResponse;
import io.tenure.etcd.RequestOp;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Ops;
import java.util.Comparator;
import java.util.List;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** The keys of a lock, as all clients write them. A claim is the key NAME/LEASE, and claims are ordered by their create revisions. */
final class Queues {
    static final ByteString SHARED = ByteString.copyFromUtf8("\0shared");
    static final ByteString PERMITTED = ByteString.copyFromUtf8("\0permitted");

    private static final Pattern RW_MUTEX_KEY = Pattern.compile("(read|write)/[0-9]{19}");
    private static final Pattern NUMBER = Pattern.compile("[0-9]{1,18}");

    private Queues() {}

    /** Returns the value of a claim for an ephemeral semaphore. */
    static ByteString permittedAmong(int permits) {
        return append(PERMITTED, " " + permits);
    }

    static KeyRange keyRange(ByteString name) {
        return KeyRange.prefix(append(name, "/"));
    }

    static ByteString claimKey(ByteString name, long lease) {
        return append(name, "/" + Long.toString(lease, 16));
    }

    /** This key has the token of the claim that the holder has chosen as the next one. */
    static ByteString successorKey(ByteString name) {
        return append(name, "\0next");
    }

    static ByteString breakReasonKey(ByteString name, long token) {
        return append(name, "\0broken " + token);
    }

    private static ByteString append(ByteString name, String suffix) {
        return name.concat(ByteString.copyFromUtf8(suffix));
    }

    /** Is false for data below the name, and for the claims on longer names. The elections of Node's etcd3 write the ID in decimal. */
    static boolean isClaim(ByteString name, KeyValue kv) {
        String rest = kv.getKey().substring(name.size() + 1).toStringUtf8();
        long lease = kv.getLease();
        return lease != 0
                && (rest.equals(Long.toString(lease, 16)) || rest.equals(Long.toString(lease)) || RW_MUTEX_KEY.matcher(rest).matches());
    }

    /** Returns the claims among these keys, in the order of the queue. */
    static List<KeyValue> claimsIn(ByteString name, RangeResponse queue) {
        return queue.getKvsList().stream().filter(kv -> isClaim(name, kv))
                .sorted(Comparator.comparingLong(KeyValue::getCreateRevision)).collect(Collectors.toList());
    }

    /** Reads the keys below the name that were created until a revision, the latest first. 0 means no limit. */
    static RequestOp readLatest(ByteString name, long until, long limit) {
        return Ops.read(keyRange(name).range().setMaxCreateRevision(until).setLimit(limit)
                .setSortTarget(RangeRequest.SortTarget.CREATE).setSortOrder(RangeRequest.SortOrder.DESCEND));
    }

    /** Returns the decimal value of the key that was read, or 0. */
    static long numberIn(List<KeyValue> found) {
        String text = found.isEmpty() ? "" : found.get(0).getValue().toStringUtf8();
        return NUMBER.matcher(text).matches() ? Long.parseLong(text) : 0;
    }

    static ByteString number(long number) {
        return ByteString.copyFromUtf8(Long.toString(number));
    }
}
