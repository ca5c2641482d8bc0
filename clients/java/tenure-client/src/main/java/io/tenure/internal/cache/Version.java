package io.tenure.internal.cache;

import com.google.protobuf.ByteString;

/** A moment in the history of {@link SharedCaches}. A value is stored only if its key has not changed since before it was computed. */
public final class Version {
    /** No value is stored with this version. */
    public static final Version UNKNOWN = new Version(ByteString.EMPTY, 0);

    final ByteString epoch;
    final long revision;

    Version(ByteString epoch, long revision) {
        this.epoch = epoch;
        this.revision = revision;
    }
}
