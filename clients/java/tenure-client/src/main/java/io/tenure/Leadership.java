package io.tenure;

import io.tenure.internal.runtime.Blocking;
import java.util.concurrent.CompletableFuture;

/** The lock of an election. Close it to resign. */
public interface Leadership extends HeldLock {
    /** Changes the value that observers see, without a new election. */
    default void proclaim(String value) {
        Blocking.join(proclaimAsync(value));
    }

    /** Like {@link #proclaim}, without blocking. */
    CompletableFuture<Void> proclaimAsync(String value);

    /**
     * Makes the oldest candidate with this value the next leader. Stop the work and resign after it. It waits until the candidates before
     * that one have queued again, which etcd's clients never do.
     *
     * @throws NotFoundException if no such candidate waits
     */
    default void chooseNext(String value) throws InterruptedException {
        Blocking.await(() -> chooseNextAsync(value));
    }

    /** Like {@link #chooseNext}, without blocking. */
    CompletableFuture<Void> chooseNextAsync(String value);
}
