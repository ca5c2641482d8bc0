package io.tenure.internal.cache;

import static java.util.Objects.requireNonNull;

import com.google.protobuf.ByteString;
import io.tenure.cache.CacheOptions;
import io.tenure.etcd.KeyValue;
import io.tenure.internal.leases.Revoker;
import io.tenure.internal.runtime.Clock;
import java.util.LinkedHashMap;
import java.util.Map;

/**
 * Limits what one {@link SharedCache} stores in the cluster, because a full store would also refuse locks. It revokes the leases of its
 * oldest entries. That also limits the leases that a clear has left without a key.
 */
final class StoredEntries {
    /** Limits the work of the loop for one entry. */
    private static final int SECOND_CHANCES_MAX = 64;

    private final Revoker revoker;
    private final PartialCopy copy;
    private final CacheOptions limits;
    /** The oldest comes first. Some may have been replaced or deleted since. */
    private final Map<ByteString, Stored> stored = new LinkedHashMap<>();
    private long bytes;

    StoredEntries(Revoker revoker, PartialCopy copy, CacheOptions limits) {
        this.revoker = revoker;
        this.copy = copy;
        this.limits = limits;
    }

    /** Revisions go back after a restore, so they only order writes that have overlapped. */
    void add(KeyValue written, long size, long sentAt) {
        Stored replaced = stored.get(written.getKey());
        if (replaced != null && replaced.revision > written.getModRevision() && replaced.notedAt > sentAt) {
            // The responses of two writes have arrived in the opposite order.
            revoker.release(written.getLease(), "", "");
            return;
        } else if (replaced != null) {
            stored.remove(written.getKey());
            revoke(replaced);
        }
        bytes += size;
        int chances = SECOND_CHANCES_MAX;
        while (!stored.isEmpty() && (stored.size() >= limits.maxKeys() || bytes > limits.maxBytes())) {
            ByteString oldest = stored.keySet().iterator().next();
            Stored entry = requireNonNull(stored.remove(oldest));
            if (copy.contains(oldest) && chances-- > 0) {
                stored.put(oldest, entry);
            } else {
                revoke(entry);
            }
        }
        stored.put(written.getKey(), new Stored(written, size));
    }

    private void revoke(Stored entry) {
        bytes -= entry.size;
        revoker.release(entry.lease, "", "");
    }

    private static final class Stored {
        final long size;
        final long revision;
        final long lease;
        final long notedAt = Clock.now();

        Stored(KeyValue written, long size) {
            this.size = size;
            revision = written.getModRevision();
            lease = written.getLease();
        }
    }
}
