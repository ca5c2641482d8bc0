package io.tenure.internal.runtime;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/** The future that the program gets. It completes on a thread for callbacks. If the program completes it first, the call is undone. */
final class Reply<T extends @Nullable Object> extends CompletableFuture<T> {
    /** Completes on the loop. Blocking calls wait for it, and so need no further thread. */
    final CompletableFuture<T> outcome = new CompletableFuture<>();
    final CompletableFuture<Void> cancelled = new CompletableFuture<>();
    volatile boolean isAwaited;

    /** Counts the direct stages that still wait for the result. It is null if the call does not end with them. */
    private volatile @Nullable AtomicInteger stageCount;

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

    /** Cancels the call when all its stages have ended early. After {@code thenAccept(work).orTimeout(…)}, nobody would close a lock. */
    Reply<T> endWithStages() {
        stageCount = new AtomicInteger();
        return this;
    }

    /** Overrides the method that creates each stage since Java 9. */
    @SuppressWarnings("MissingOverride")
    public <U> CompletableFuture<U> newIncompleteFuture() {
        CompletableFuture<U> stage = new CompletableFuture<>();
        AtomicInteger count = stageCount;
        if (count != null && !isDone()) {
            count.incrementAndGet();
            Futures.always(stage, () -> {
                if (count.decrementAndGet() == 0 && !isDone()) {
                    cancel(false);
                }
            });
        }
        return stage;
    }

    /** Overrides a method of Java 9. A copy must not affect its original, so it is not a direct stage. */
    @SuppressWarnings("MissingOverride")
    public CompletableFuture<T> copy() {
        return thenApply(value -> value).thenApply(value -> value);
    }
}
