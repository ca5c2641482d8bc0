package io.tenure.internal.cache;

import com.google.protobuf.ByteString;
import io.tenure.cache.CacheOptions;
import io.tenure.etcd.Event;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.RangeResponse;
import io.tenure.etcd.ResponseHeader;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Store;
import io.tenure.internal.runtime.Futures;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/**
 * The content of a cache with a size limit: only the keys that were read recently. A change evicts a key, even while it is being fetched.
 */
final class PartialCopy implements Copy {
    /** Limits the work of the loop for one eviction. */
    private static final int SECOND_CHANCES_MAX = 64;

    private final Store store;
    private final KeyRange all;
    private final CacheOptions limits;
    private final Map<ByteString, Slot> slots = new ConcurrentHashMap<>();
    /** The next one to evict comes first. A slot that was used goes to the end instead, so that hits need no lock. */
    private final Set<Slot> queue = new LinkedHashSet<>();
    private long bytes;

    PartialCopy(Store store, KeyRange all, CacheOptions limits) {
        this.store = store;
        this.all = all;
        this.limits = limits;
    }

    @Override
    public @Nullable List<KeyValue> peek(KeyRange keyRange) {
        Slot slot = keyRange.end.isEmpty() ? slots.get(keyRange.key) : null;
        if (slot == null || !slot.found.isDone() || slot.found.isCompletedExceptionally()) {
            return null;
        }
        slot.use();
        return slot.found.join();
    }

    @Override
    public int size() {
        return slots.size();
    }

    @Override
    public CompletableFuture<List<KeyValue>> read(KeyRange keyRange) {
        if (!keyRange.end.isEmpty()) {
            return store.load(keyRange.range()).thenApply(RangeResponse::getKvsList);
        }
        return slot(keyRange.key).found;
    }

    /** Starts to fetch the key if it has no slot. */
    Slot slot(ByteString key) {
        Slot slot = slots.get(key);
        return slot == null ? fetch(KeyRange.of(key)) : slot;
    }

    boolean contains(ByteString key) {
        return slots.containsKey(key);
    }

    private Slot fetch(KeyRange keyRange) {
        shrink(limits.maxKeys() - 1);
        Slot slot = new Slot(keyRange.key);
        slots.put(slot.key, slot);
        queue.add(slot);
        Futures.when(store.read(keyRange.range()), response -> {
            long size = slot.key.size() + response.getKvsList().stream().mapToLong(kv -> kv.getValue().size()).sum();
            if (size > limits.maxBytes()) {
                remove(slot);
            } else if (queue.contains(slot)) {
                slot.bytes = size;
                bytes += size;
                shrink(limits.maxKeys());
            }
            slot.found.complete(response.getKvsList());
        }, error -> {
            remove(slot);
            slot.found.completeExceptionally(error);
        });
        return slot;
    }

    private void shrink(int keysMax) {
        int chances = SECOND_CHANCES_MAX;
        while (queue.size() > keysMax || bytes > limits.maxBytes()) {
            Slot oldest = queue.iterator().next();
            if (oldest.wasUsed && chances-- > 0) {
                oldest.wasUsed = false;
                queue.remove(oldest);
                queue.add(oldest);
            } else {
                remove(oldest);
            }
        }
    }

    private void remove(@Nullable Slot slot) {
        if (slot != null && queue.remove(slot)) {
            slots.remove(slot.key);
            bytes -= slot.bytes;
            slot.dropped.complete(null);
        }
    }

    @Override
    public CompletableFuture<Supplier<ResponseHeader>> load() {
        // Unlike a read of one key, this fails if the user may not watch the whole prefix.
        return store.read(all.range().setCountOnly(true)).thenApply(response -> () -> {
            clear();
            return response.getHeader();
        });
    }

    @Override
    public void apply(List<Event> events) {
        events.forEach(event -> forget(event.getKv().getKey()));
    }

    @Override
    public boolean forget(ByteString key) {
        remove(slots.get(key));
        return true;
    }

    @Override
    public CompletableFuture<Boolean> resume(long revision) {
        return store.revision(all).thenApply(now -> {
            clear();
            return now.getRevision() >= revision;
        });
    }

    @Override
    public void clear() {
        slots.clear();
        queue.forEach(slot -> slot.dropped.complete(null));
        queue.clear();
        bytes = 0;
    }

    /** One key, from its fetch until it changes or is evicted. */
    static final class Slot {
        final ByteString key;
        /** Concurrent reads share it. The list is empty for a missing key. */
        final CompletableFuture<List<KeyValue>> found = new CompletableFuture<>();
        /** Its callbacks must not use the copy. */
        final CompletableFuture<Void> dropped = new CompletableFuture<>();
        volatile boolean wasUsed;
        long bytes;

        Slot(ByteString key) {
            this.key = key;
        }

        void use() {
            if (!wasUsed) {
                wasUsed = true;
            }
        }
    }
}
