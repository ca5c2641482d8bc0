package io.tenure.internal.runtime;

import io.tenure.UnknownOutcomeException;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/** The future that the program gets. It completes on a thread for callbacks. If the program completes it first, the call is undone. */
final class Reply<T extends @Nullable Object> extends CompletableFuture<T> {
    /** Completes on the loop. Blocking calls wait for it, and so need no further thread. */
    final CompletableFuture<T> outcome = new CompletableFuture<>();
    final CompletableFuture<Void> cancelled = new CompletableFuture<>();
    volatile boolean isAwaited;

    private final Loop loop;
    private final Set<Reply<?>> pending;
    private final Consumer<? super T> undo;
    /** Counts the direct stages that still wait for the result. It is null if the call does not end with them. */
    private volatile @Nullable AtomicInteger stageCount;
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
        if (stageCount != null) {
            isAbandoned = true;
            loop.noteError(error);
        }
    }

    /** Cancels the call when all its stages have ended early. After {@code thenAccept(work).orTimeout(…)}, nobody would close a lock. */
    Reply<T> endWithStages() {
        stageCount = new AtomicInteger();
        return this;
    }

    @Override
    public T get() throws InterruptedException, ExecutionException {
        try {
            return super.get();
        } catch (InterruptedException e) {
            return cancelOrGet(e);
        }
    }

    /** If it is too late to cancel the call, the caller gets the result, and keeps its interrupt. */
    private T cancelOrGet(InterruptedException interrupt) throws InterruptedException, ExecutionException {
        if (stageCount == null || cancel(false)) {
            throw interrupt;
        }
        Thread.currentThread().interrupt();
        return super.get();
    }

    /** After a timeout or an interrupt, the caller would never close what the call acquires. */
    @Override
    public T get(long timeout, TimeUnit unit) throws InterruptedException, ExecutionException, TimeoutException {
        try {
            return super.get(timeout, unit);
        } catch (TimeoutException e) {
            if (stageCount == null || cancel(false)) {
                throw e;
            }
            return get();
        } catch (InterruptedException e) {
            return cancelOrGet(e);
        }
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
