package io.tenure.internal.runtime;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/** The future that the program gets. It completes on a thread for callbacks. If the program completes it first, the call is undone. */
final class Reply<T extends @Nullable Object> extends CompletableFuture<T> {
    /** Completes on the loop. Blocking calls wait for it, and so need no further thread. */
    final CompletableFuture<T> outcome = new CompletableFuture<>();
    final CompletableFuture<Void> cancelled = new CompletableFuture<>();
    volatile boolean isAwaited;

    @SuppressWarnings("ReferenceEquality")
    Reply(Executor loop, Executor callbacks, Consumer<? super T> undo) {
        Futures.always(outcome, () -> {
            if (!isAwaited) {
                callbacks.execute(() -> Futures.forward(outcome, this));
            }
        });
        whenComplete((value, error) -> {
            boolean isOwn = outcome.isDone() && (outcome.isCompletedExceptionally() || (error == null && value == outcome.join()));
            if (!isOwn) {
                loop.execute(() -> {
                    cancelled.complete(null);
                    outcome.thenAccept(undo);
                });
            }
        });
    }
}
