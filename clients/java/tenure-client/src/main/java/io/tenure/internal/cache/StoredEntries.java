package io.tenure.internal.cache;

import static java.util.Objects.requireNonNull;

import com.google.protobuf.ByteString;
import io.tenure.cache.CacheOptions;
import io.tenure.internal.keys.Ops;
import java.util.LinkedHashMap;
import java.util.Map;

/** Limits what one {@link SharedCache} stores in the cluster, by deleting its oldest entries. A full store would also refuse locks. */
final class StoredEntries {
    /** Limits the work of the loop for one entry. */
    private static final int SECOND_CHANCES_MAX = 64;

    private final Entries entries;
    private final PartialCopy copy;
    private final CacheOptions limits;
    /** The oldest comes first. Some may have been replaced or deleted since. */
    private final Map<ByteString, Stored> stored = new LinkedHashMap<>();
    private long bytes;

    StoredEntries(Entries entries, PartialCopy copy, CacheOptions limits) {
        this.entries = entries;
        this.copy = copy;
        this.limits = limits;
    }

    void add(ByteString key, long size, long revision) {
        Stored replaced = stored.remove(key);
        bytes += size - (replaced == null ? 0 : replaced.size);
        int chances = SECOND_CHANCES_MAX;
        while (!stored.isEmpty() && (stored.size() >= limits.maxKeys() || bytes > limits.maxBytes())) {
            ByteString oldest = stored.keySet().iterator().next();
            Stored entry = requireNonNull(stored.remove(oldest));
            if (copy.contains(oldest) && chances-- > 0) {
                stored.put(oldest, entry);
            } else {
                bytes -= entry.size;
                entries.remove(oldest, Ops.modifiedAt(oldest, entry.revision));
            }
        }
        stored.put(key, new Stored(size, revision));
    }

    private static final class Stored {
        final long size;
        final long revision;

        Stored(long size, long revision) {
            this.size = size;
            this.revision = revision;
        }
    }
}
