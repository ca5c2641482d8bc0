package io.tenure.internal.recipes;

import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;

/**
 * Keeps long computations, such as parsing, off the client's event loop. Unlike {@link Loop#offload}, a burst of them needs few threads.
 */
public final class Work {
    private Work() {}

    /** The future completes on the loop. */
    public static <T> CompletableFuture<T> aside(Loop loop, Supplier<T> task) {
        return Futures.supply(task, loop.guarded(loop.callbacks())).whenCompleteAsync((value, error) -> {}, loop);
    }
}
