package io.tenure.internal.cache;

import io.tenure.etcd.KeyValue;
import io.tenure.internal.runtime.Futures;
import org.jspecify.annotations.Nullable;

/** What a read of a {@link SharedCache} has found. The caller may reuse it while it is current. Any thread may use it. */
public final class Lookup {
    final @Nullable KeyValue kv;
    /** These two are null if the read has bypassed the memory. */
    final PartialCopy.@Nullable Slot slot;
    private final @Nullable Mirror mirror;

    Lookup(@Nullable KeyValue kv, PartialCopy.@Nullable Slot slot, @Nullable Mirror mirror) {
        this.kv = kv;
        this.slot = slot;
        this.mirror = mirror;
    }

    /** Returns null if the key is missing or is being loaded. */
    public byte @Nullable [] value() {
        return kv == null || isLoading() ? null : kv.getValue().toByteArray();
    }

    public boolean isLoading() {
        return kv != null && kv.getValue().equals(Fill.MARK);
    }

    /** Counts as a use of the key. It checks the lease first, because a lease becomes valid only after older slots were dropped. */
    public boolean isCurrent() {
        if (slot == null || mirror == null || !mirror.isUsable() || slot.dropped.isDone()) {
            return false;
        }
        slot.use();
        return true;
    }

    /** Runs a short task, possibly on the loop, when this result can no longer be current. */
    public void onDrop(Runnable task) {
        Futures.always(slot == null ? Futures.done() : slot.dropped, task);
    }
}
