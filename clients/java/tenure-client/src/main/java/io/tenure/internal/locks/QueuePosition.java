package io.tenure.internal.locks;

import com.google.protobuf.ByteString;
import io.tenure.etcd.KeyValue;
import java.util.List;

/** The result of reading a lock's queue: the earlier claims that a {@link Claim} had to wait for at one revision. */
final class QueuePosition {
    final long revision;
    /** The queue that has the blockers. */
    final ByteString name;
    /** One of these claims must change before the lock can be held. The nearest comes first. Without any, the lock was held. */
    final List<KeyValue> blockers;

    QueuePosition(long revision, ByteString name, List<KeyValue> blockers) {
        this.revision = revision;
        this.name = name;
        this.blockers = blockers;
    }
}
