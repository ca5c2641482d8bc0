package io.tenure;

import java.util.concurrent.CompletableFuture;

/**
 * Calls a listener for each change, in order and one at a time. It continues after outages and failovers. If the listener throws, the error
 * is logged, and the watch continues.
 */
public interface Watch extends Subscription {
    /**
     * Returns a future that completes when the watch is closed. It fails after an error that retries cannot fix, such as a
     * {@link CompactedException}. Such errors are also logged.
     */
    CompletableFuture<Void> ended();
}
