package io.tenure;

import io.tenure.cache.Caches;
import io.tenure.config.ConfigSets;
import io.tenure.internal.runtime.Blocking;
import io.tenure.services.Discovery;
import io.tenure.web.WebSessionStores;
import java.util.concurrent.CompletableFuture;

/**
 * A client of a Tenure cluster. It is thread-safe, and a program needs only one.
 *
 * <pre>{@code
 * try (Tenure tenure = Tenure.builder().endpoints("db-1:2379", "db-2:2379").build();
 *         HeldLock held = tenure.lock("locks/orders/17").acquire(Duration.ofSeconds(5))) {
 *     held.txn().put("orders/17", "paid").commit();
 * }
 * }</pre>
 *
 * <p>Errors are {@link TenureException}s. Calls that wait for other holders throw {@link InterruptedException}. All others are limited by
 * the request timeout, work on an interrupted thread, and keep its flag.
 *
 * <p>Callbacks and futures run on daemon threads of the client. They may block, and never delay renewals. The client logs through
 * {@code java.util.logging}, as {@code io.tenure}.
 *
 * <p>Later versions may add methods to the interfaces of this library. Implement only its listeners and codecs.
 */
public interface Tenure extends Keys, Leases, Caches, WebSessionStores, Discovery, ConfigSets, AutoCloseable {
    /** Starts to configure a client. */
    static TenureBuilder builder() {
        return new TenureBuilder();
    }

    /**
     * Returns a lock. Its claims are keys below {@code name/}. All such locks share one session. If that is lost, so are the held locks,
     * and waiters and later calls use a new one.
     */
    DistributedLock lock(String name);

    /** Returns an election. It has the same queue and session as the lock of this name. */
    Election election(String name);

    /** Returns a pool. Its name has up to 120 bytes and no slash. Each of its workers has a session of its own. */
    Pool pool(String name);

    /** Checks the login, and that the cluster has a quorum. Returns the endpoint that answered. */
    default String ping() {
        return Blocking.join(pingAsync());
    }

    /** Like {@link #ping}, without blocking. */
    CompletableFuture<String> pingAsync();

    /** Returns a figure of this client, without asking the cluster. */
    long metric(Metric metric);

    /**
     * Stops the work that the library runs, and ends the client. It never releases a lock that the program has not released.
     *
     * <p>It first interrupts leader loops, the work on slots and annotated methods. It waits for them, and for the release of all locks and
     * of leases on resources, for at most the {@linkplain TenureBuilder#closeTimeout close timeout}. The client still works during that
     * time. It then reports all locks and leases as lost. Locks and leases on resources that are still held expire. It revokes the other
     * leases within the request timeout, and ends the threads.
     *
     * <p>It does not wait for such work if that has called it, for a lock whose callback has called it, or for the locks of a thread that
     * is in {@link System#exit}.
     */
    @Override
    void close();
}
