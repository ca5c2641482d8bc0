package io.tenure.internal.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.etcd.Event;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.RangeRequest;
import io.tenure.etcd.ResponseHeader;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.leases.Core;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.NavigableMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.concurrent.locks.StampedLock;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** The content of a cache that keeps all keys of its prefix in memory. */
final class WholeCopy implements Copy {
    /** A copy up to this size is compared completely when its watch resumes. Of a larger one, only the count and the newest key are. */
    private static final int COMPARED_BYTES_MAX = 64 << 10;

    private final Core core;
    private final KeyRange all;
    /** Hides transactions that are half applied. Readers are only optimistic, so the loop never waits for it. */
    private final StampedLock changes = new StampedLock();
    private volatile NavigableMap<ByteString, KeyValue> keys = index(Collections.emptyList());
    /** That of the keys. */
    private String historyId = "";
    /** Says that a watch has started since the load. */
    private boolean wasWatched;

    WholeCopy(Core core, KeyRange all) {
        this.core = core;
        this.all = all;
    }

    private static NavigableMap<ByteString, KeyValue> index(List<KeyValue> kvs) {
        NavigableMap<ByteString, KeyValue> index = new ConcurrentSkipListMap<>(ByteString.unsignedLexicographicalComparator());
        kvs.forEach(kv -> index.put(kv.getKey(), kv));
        return index;
    }

    @Override
    public @Nullable List<KeyValue> peek(KeyRange keyRange) {
        long stamp = changes.tryOptimisticRead();
        List<KeyValue> found = find(keyRange);
        return changes.validate(stamp) ? found : null;
    }

    private List<KeyValue> find(KeyRange keyRange) {
        if (keyRange.end.isEmpty()) {
            KeyValue kv = keys.get(keyRange.key);
            return kv == null ? Collections.emptyList() : Collections.singletonList(kv);
        }
        boolean isEmptyPrefix = keyRange.end.equals(keyRange.key);
        return new ArrayList<>((isEmptyPrefix ? keys : keys.subMap(keyRange.key, keyRange.end)).values());
    }

    @Override
    public int size() {
        return keys.size();
    }

    @Override
    public CompletableFuture<List<KeyValue>> read(KeyRange keyRange) {
        return completedFuture(find(keyRange));
    }

    @Override
    public CompletableFuture<Supplier<ResponseHeader>> load() {
        // The ID is read first, so that it cannot belong to newer data than the keys.
        return core.store.historyId().thenCompose(this::load);
    }

    private CompletableFuture<Supplier<ResponseHeader>> load(String history) {
        // Indexing many keys on the loop would delay renewals.
        return core.store.load(all.range()).thenCompose(found -> core.loop.offload(() -> {
            NavigableMap<ByteString, KeyValue> loaded = index(found.getKvsList());
            return () -> {
                keys = loaded;
                historyId = history;
                wasWatched = false;
                return found.getHeader();
            };
        }));
    }

    @Override
    public void apply(List<Event> events) {
        long stamp = changes.writeLock();
        try {
            for (Event event : events) {
                if (event.getType() == Event.EventType.DELETE) {
                    keys.remove(event.getKv().getKey());
                } else {
                    keys.put(event.getKv().getKey(), event.getKv());
                }
            }
        } finally {
            changes.unlockWrite(stamp);
        }
    }

    @Override
    public boolean forget(ByteString key) {
        return false;
    }

    @Override
    public CompletableFuture<Boolean> resume(long revision) {
        boolean isResumed = wasWatched;
        wasWatched = true;
        if (historyId.isEmpty()) {
            return isResumed ? completedFuture(false) : hasSameKeys(revision);
        }
        String own = historyId;
        return hasSameKeys(revision).thenCombine(core.store.historyId(), (isSame, current) -> isSame && current.equals(own));
    }

    /** A server that runs on an old copy of its directory keeps its history ID. So this compares the keys too. */
    private CompletableFuture<Boolean> hasSameKeys(long revision) {
        List<KeyValue> own = find(all);
        RangeRequest.Builder newest = all.range().setRevision(revision).setLimit(isSmall(own) ? own.size() + 1 : 1)
                .setSortTarget(RangeRequest.SortTarget.MOD).setSortOrder(RangeRequest.SortOrder.DESCEND);
        return core.store.read(newest).thenCompose(
                found -> core.loop.offload(() -> found.getCount() == own.size() && new HashSet<>(own).containsAll(found.getKvsList())));
    }

    private static boolean isSmall(List<KeyValue> kvs) {
        long bytes = 0;
        for (int i = 0; i < kvs.size() && bytes <= COMPARED_BYTES_MAX; i++) {
            bytes += kvs.get(i).getSerializedSize();
        }
        return bytes <= COMPARED_BYTES_MAX;
    }

    @Override
    public void clear() {
        keys = index(Collections.emptyList());
    }
}
