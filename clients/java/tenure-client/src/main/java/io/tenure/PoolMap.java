package io.tenure;

import java.time.Duration;
import java.util.List;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/**
 * The holders of the slots of a {@link Pool}, in memory. While the cluster is unreachable, it keeps the last holders. It can be a moment
 * behind, so a worker must refuse requests for slots that it does not hold.
 */
public interface PoolMap extends AutoCloseable {
    /** Returns the number of slots, or 0 if the pool does not exist. */
    int slotCount();

    /** Returns null if nobody holds the slot, or if the pool has no such slot. */
    @Nullable SlotHolder holder(int slot);

    /** Returns an immutable list with the holder of each slot, or null. It copies nothing, so you can call this for each request. */
    List<@Nullable SlotHolder> holders();

    /** Calls back with the {@link #holders}, now and after each change. Calls do not overlap, and can skip lists. */
    Subscription onChange(Consumer<? super List<@Nullable SlotHolder>> listener);

    /** Returns how old the holders may be. While the cluster is reachable, that is a few seconds at most. */
    Duration age();

    /** Stops the updates. The last holders stay available. */
    @Override
    void close();
}
