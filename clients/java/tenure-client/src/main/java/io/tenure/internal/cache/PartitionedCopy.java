package io.tenure.internal.cache;

import com.google.protobuf.ByteString;
import io.tenure.cache.CacheOptions;
import io.tenure.etcd.Event;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.ResponseHeader;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Store;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** The copy of {@link SharedCaches}. It has a part with its own limits for each cache, so that all caches share one lease and one watch. */
final class PartitionedCopy implements Copy {
    private final Store store;
    private final Changes changes;
    /** Makes the requests that concern the whole prefix. The caches read from their parts. */
    private final PartialCopy whole;
    private final List<PartialCopy> parts = new CopyOnWriteArrayList<>();

    PartitionedCopy(Store store, KeyRange all, Changes changes) {
        this.store = store;
        this.changes = changes;
        whole = addPart(all, CacheOptions.strict().limit(1));
    }

    /** Any thread may call this. */
    PartialCopy addPart(KeyRange keyRange, CacheOptions limits) {
        PartialCopy part = new PartialCopy(store, keyRange, limits);
        parts.add(part);
        return part;
    }

    @Override
    public @Nullable List<KeyValue> peek(KeyRange keyRange) {
        return whole.peek(keyRange);
    }

    @Override
    public int size() {
        return parts.stream().mapToInt(Copy::size).sum();
    }

    @Override
    public CompletableFuture<List<KeyValue>> read(KeyRange keyRange) {
        return whole.read(keyRange);
    }

    @Override
    public CompletableFuture<Supplier<ResponseHeader>> load() {
        return whole.load().thenApply(install -> () -> {
            clear();
            return install.get();
        });
    }

    @Override
    public void apply(List<Event> events) {
        changes.advance(events.get(events.size() - 1).getKv().getModRevision());
        parts.forEach(part -> part.apply(events));
    }

    @Override
    public boolean forget(ByteString key) {
        parts.forEach(part -> part.forget(key));
        return true;
    }

    @Override
    public CompletableFuture<Boolean> resume(long revision) {
        return whole.resume(revision).whenComplete((canContinue, error) -> clear());
    }

    @Override
    public void clear() {
        parts.forEach(Copy::clear);
    }
}
