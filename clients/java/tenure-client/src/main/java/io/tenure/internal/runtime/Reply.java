package io.tenure.internal.runtime;

import io.tenure.UnknownOutcomeException;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/** The future that the program gets. It completes on a thread for callbacks. If the program completes it first, the call is undone. */
final class Reply<T extends @Nullable Object> extends Stage<T> {
    /** Completes on the loop. Blocking calls wait for it, and so need no further thread. */
    final CompletableFuture<T> outcome = new CompletableFuture<>();
    final CompletableFuture<Void> cancelled = new CompletableFuture<>();
    volatile boolean isAwaited;

    private final Loop loop;
    private final Set<Reply<?>> pending;
    private final Consumer<? super T> undo;
    /** Whether the loop has begun the call. Only the loop uses this. */
    private boolean hasStarted;
    /** Whether the caller has got an error instead of what the call acquires. */
    private volatile boolean isAbandoned;

    /** The reply removes itself from {@code pending} when the program can see its result. */
    @SuppressWarnings("ReferenceEquality")
    Reply(Loop loop, Set<Reply<?>> pending, Consumer<? super T> undo) {
        this.loop = loop;
        this.pending = pending;
        this.undo = undo;
        Futures.always(outcome, this::deliver);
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

    /** Returns whether the operation must run. No repair would give up what an abandoned call acquires after it. */
    boolean start() {
        hasStarted = true;
        if (isAbandoned) {
            abort();
        }
        return !outcome.isDone();
    }

    void succeed(T value) {
        if (!outcome.complete(value) && !loop.isClosed()) {
            undo.accept(value);
        }
    }

    /** If memory ran out, the repair reports that instead of its consequences. */
    void fail(RuntimeException error) {
        if (!loop.isDamaged()) {
            outcome.completeExceptionally(error);
        }
    }

    /** Ends the call after memory ran out, because its next step may have been lost. A call that is still queued has lost nothing. */
    void abort() {
        if (!hasStarted && !loop.isClosed()) {
            return;
        }
        outcome.completeExceptionally(
                new UnknownOutcomeException("the JVM ran out of memory during the call; if it was a write, read before you repeat it"));
        cancelled.complete(null);
        deliver();
    }

    private void deliver() {
        if (isAwaited) {
            pending.remove(this);
            return;
        }
        loop.callbacks().execute(() -> {
            try {
                deliveredAt = Clock.now();
                Futures.forward(outcome, this);
            } finally {
                if (isDone()) {
                    pending.remove(this);
                } else {
                    loop.noteDamage();
                }
            }
        });
    }

    /** Call this if an error keeps the caller from getting the result. Nobody would release what the call has acquired. */
    void noteErrorOfCaller(Error error) {
        if (call != null) {
            isAbandoned = true;
            loop.noteError(error);
        }
    }

    /** Declares that the call acquires something. It then ends when the program stops waiting for any of its stages. */
    Reply<T> endWithStages() {
        call = this;
        return this;
    }
}
