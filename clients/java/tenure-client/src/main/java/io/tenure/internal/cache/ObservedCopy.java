package io.tenure.internal.cache;

import static io.tenure.internal.runtime.Clock.SECOND;
import static java.util.Objects.requireNonNull;

import com.google.protobuf.ByteString;
import io.tenure.etcd.KeyValue;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.leases.Core;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/** All keys with a prefix, for a part of this library that derives its own state from them. Unlike a cache, it has no maximum age. */
public final class ObservedCopy {
    private static final long REFRESH_PAUSE = 5 * SECOND;

    private final KeyRange all;
    private final Copy copy;
    private final Follower follower;

    /** The observer runs whenever the keys may have changed, and after each regular refresh. */
    public ObservedCopy(Core core, ByteString prefix, Runnable observer) {
        all = KeyRange.prefix(prefix);
        copy = new WholeCopy(core, all);
        follower = new Follower(core, all, copy);
        follower.observe(observer);
    }

    public CompletableFuture<Void> start() {
        return follower.start(REFRESH_PAUSE);
    }

    /** On the loop, no change is ever half applied. */
    public List<KeyValue> keys() {
        return requireNonNull(copy.peek(all));
    }

    public long revision() {
        return follower.revision();
    }

    /** Says whether all keys were read again since this time. */
    public boolean isLoadedSince(long time) {
        return follower.isLoadedSince(time);
    }

    /** Returns a time at which the copy was current. */
    public long confirmedAt() {
        return follower.askedAt();
    }

    /** Completes when the copy has reached the current revision of the cluster. */
    public CompletableFuture<Void> refresh() {
        return follower.refresh();
    }

    public void close() {
        follower.close();
    }
}
