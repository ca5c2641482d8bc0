package io.tenure.services;

import io.tenure.ClosedException;
import io.tenure.PermissionException;
import io.tenure.TenureException;
import io.tenure.UnavailableException;
import io.tenure.internal.runtime.Blocking;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import org.jspecify.annotations.Nullable;

/**
 * Keeps an instance listed. It registers the instance again if its key is deleted or its lease ends. If several processes register the
 * same ID, only one is listed: a healthy one before a critical one, and then the newer one.
 */
public interface Registration extends AutoCloseable {
    /** Returns the ID of the instance. */
    String id();

    /**
     * Reports the health, without waiting for the cluster. The worst of this report and all checks counts. Before a shutdown, report
     * {@link Health#critical}, so that clients leave while the program finishes its requests.
     */
    void report(Health health);

    /**
     * Waits until the instance is listed with its last report, and each check has a result. It fails early after errors that need a
     * person, such as a {@link PermissionException}. The registration continues in both cases.
     *
     * @throws UnavailableException after the timeout, with the reason
     * @throws DeregisteredException if the registration has ended
     */
    default void awaitListed(Duration timeout) throws InterruptedException {
        Blocking.await(() -> awaitListedAsync(timeout));
    }

    /** Like {@link #awaitListed}, without blocking. */
    CompletableFuture<Void> awaitListedAsync(Duration timeout);

    /** Returns why the instance may not be listed, or null. Only {@link DeregisteredException} and {@link ClosedException} are final. */
    @Nullable RuntimeException problem();

    /** Stops the checks, and removes the instance. It throws nothing. If the cluster does not answer, this continues in the background. */
    @Override
    default void close() {
        try {
            Blocking.join(closeAsync());
        } catch (TenureException e) {
            // The error is logged, and the revocation continues.
        }
    }

    /** Like {@link #close}, without blocking. The future fails if the cluster does not answer. */
    CompletableFuture<Void> closeAsync();
}
