package io.tenure;

import io.tenure.internal.runtime.Blocking;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;

/**
 * Numbered slots, such as partitions or worker IDs, that the cluster shares evenly among workers. This object is immutable and thread-safe.
 * Each option returns a copy, and affects only {@link #work}.
 */
public interface Pool {
    /** What a worker does with one slot. */
    @FunctionalInterface
    interface Work {
        /** Must return when its thread is interrupted. */
        void run(Slot slot) throws Exception;
    }

    /** Creates a missing pool with 1 to 65,536 slots. The worker fails if the pool has another number. Without this, it must exist. */
    Pool slots(int count);

    /**
     * Sets the name under which the worker gets its slots back within the {@linkplain #setReturnDelay return delay}. While an older worker
     * has the same name, this one stands by.
     */
    Pool name(String name);

    /** Tells those who {@linkplain #follow follow} the pool where they reach the worker. */
    Pool address(String address);

    /** Asks for exactly one slot, such as a worker ID, instead of a share. The worker waits while all slots are taken. */
    Pool one();

    /** Sets the TTL of the worker's own session. The default is {@link TenureBuilder#sessionTtl}. */
    Pool ttl(Duration ttl);

    /**
     * Joins the pool, and runs the work on a new thread for each slot that this worker gets. It interrupts the work when the slot must
     * move, is at risk or is lost. The slot passes on after the work has returned. If the work returns or throws without being told to
     * stop, the worker logs that, and calls it again after a second. The worker waits through outages, and replaces a lost session.
     *
     * <p>To stop it, interrupt the calling thread or close the client. Both interrupt all work, and this call waits until that has ended.
     * Work that outlasts the {@linkplain TenureBuilder#closeTimeout close timeout} loses its slot, which passes on after the TTL.
     *
     * @throws NotFoundException if the pool does not exist, and {@link #slots} is not set
     * @throws PermissionException if the user may not work in the pool
     * @throws UnsupportedException if the server is etcd
     * @throws TenureException if the pool has another number of slots, or too many workers
     */
    void work(Work work) throws InterruptedException;

    /** Loads the holders of the slots, and keeps them up to date until the result is closed. The pool need not exist yet. */
    default PoolMap follow() {
        return Blocking.join(followAsync());
    }

    /** Like {@link #follow}, without blocking. */
    CompletableFuture<PoolMap> followAsync();

    /** Creates the pool, or changes its number of slots. Running workers follow the change. */
    default void resize(int slotCount) {
        Blocking.join(resizeAsync(slotCount));
    }

    /** Like {@link #resize}, without blocking. */
    CompletableFuture<Void> resizeAsync(int slotCount);

    /**
     * Sets how long the slots of a {@linkplain #name named} worker stay free after it has left. The default is zero, and the limit a day.
     *
     * @throws NotFoundException if the pool does not exist
     */
    default void setReturnDelay(Duration delay) {
        Blocking.join(setReturnDelayAsync(delay));
    }

    /** Like {@link #setReturnDelay}, without blocking. */
    CompletableFuture<Void> setReturnDelayAsync(Duration delay);
}
