package io.tenure.internal.keys;

import com.google.protobuf.ByteString;
import io.tenure.etcd.RangeRequest;

/** A key, or all keys with a prefix. */
public final class KeyRange {
    private static final ByteString ZERO = ByteString.copyFrom(new byte[1]);

    public final ByteString key;
    /** Empty for a single key. */
    public final ByteString end;

    private KeyRange(ByteString key, ByteString end) {
        this.key = key;
        this.end = end;
    }

    public static KeyRange of(ByteString key) {
        return new KeyRange(key, ByteString.EMPTY);
    }

    /** The prefix is UTF-8, so its last byte is never 0xff. */
    public static KeyRange prefix(ByteString prefix) {
        if (prefix.isEmpty()) {
            return new KeyRange(ZERO, ZERO);
        }
        byte[] end = prefix.toByteArray();
        end[end.length - 1]++;
        return new KeyRange(prefix, ByteString.copyFrom(end));
    }

    /** Returns the first possible key after another one. */
    public static ByteString after(ByteString key) {
        return key.concat(ZERO);
    }

    public RangeRequest.Builder range() {
        return RangeRequest.newBuilder().setKey(key).setRangeEnd(end);
    }
}
