package io.tenure.internal.locks;

import com.google.protobuf.ByteString;
import io.tenure.etcd.KeyValue;
import java.util.List;

/** What was ahead of a claim at a revision. */
final class Standing {
    final long revision;
    /** The queue that has the obstacles. */
    final ByteString name;
    /** One of these claims must change before the lock can be held. The nearest comes first. Without any, the lock was held. */
    final List<KeyValue> obstacles;

    Standing(long revision, ByteString name, List<KeyValue> obstacles) {
        this.revision = revision;
        this.name = name;
        this.obstacles = obstacles;
    }
}
