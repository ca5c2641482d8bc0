package io.tenure.internal.runtime;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.BiConsumer;
import java.util.function.BiFunction;
import java.util.function.Consumer;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/**
 * A {@link Reply}, or a future that depends on it. If the program stops waiting for any stage of a call that acquires something, the call
 * is cancelled. If it is too late for that, the stage's function still runs, because only that function can release the result.
 *
 * <p>Java 8 has no hook for new stages, and the hook of Java 9 would let a cancelled stage skip its function. So this class overrides each
 * method that creates a stage.
 */
class Stage<T extends @Nullable Object> extends CompletableFuture<T> {
    /** How long after the acquisition {@code get} still waits for functions that only pass the result on. */
    private static final long PASSING_TIME_MAX = 100 * Clock.MILLISECOND;

    /** The first stage. It is null if the call acquires nothing. */
    volatile @Nullable Stage<?> call;
    /** When the first stage got its result. */
    volatile long deliveredAt;

    /** The program gets a copy of the dependent future, so that it cannot complete the original before its function has run. */
    private <U extends @Nullable Object> CompletableFuture<U> follow(CompletableFuture<U> dependent) {
        Stage<?> first = call;
        if (first == null) {
            return dependent;
        }
        Stage<U> stage = new Stage<>();
        Futures.always(stage, () -> first.cancel(false));
        stage.call = first;
        Futures.whenDone(dependent, (value, error) -> {
            if (error == null) {
                stage.complete(value);
            } else {
                stage.completeExceptionally(error);
            }
        });
        return stage;
    }

    @Override
    public T get() throws InterruptedException, ExecutionException {
        try {
            return super.get();
        } catch (InterruptedException e) {
            return cancelOrGet(e);
        }
    }

    @Override
    public T get(long timeout, TimeUnit unit) throws InterruptedException, ExecutionException, TimeoutException {
        try {
            return super.get(timeout, unit);
        } catch (TimeoutException timedOut) {
            return cancelOrGet(timedOut);
        } catch (InterruptedException interrupt) {
            return cancelOrGet(interrupt);
        }
    }

    /** If it is too late to cancel the call, the caller gets the result, and keeps its interrupt. */
    private <E extends Exception> T cancelOrGet(E reason) throws E, InterruptedException, ExecutionException {
        Stage<?> first = call;
        if (first == null || first.cancel(false)) {
            throw reason;
        }
        try {
            super.get(first.deliveredAt + PASSING_TIME_MAX - Clock.now(), TimeUnit.NANOSECONDS);
        } catch (ExecutionException | TimeoutException e) {
            if (!isDone()) {
                throw reason;
            }
        }
        if (reason instanceof InterruptedException) {
            Thread.currentThread().interrupt();
        }
        return super.get();
    }

    @Override
    public <U> CompletableFuture<U> thenApply(Function<? super T, ? extends U> action) {
        return follow(super.thenApply(action));
    }

    @Override
    public <U> CompletableFuture<U> thenApplyAsync(Function<? super T, ? extends U> action) {
        return follow(super.thenApplyAsync(action));
    }

    @Override
    public <U> CompletableFuture<U> thenApplyAsync(Function<? super T, ? extends U> action, Executor executor) {
        return follow(super.thenApplyAsync(action, executor));
    }

    @Override
    public CompletableFuture<Void> thenAccept(Consumer<? super T> action) {
        return follow(super.thenAccept(action));
    }

    @Override
    public CompletableFuture<Void> thenAcceptAsync(Consumer<? super T> action) {
        return follow(super.thenAcceptAsync(action));
    }

    @Override
    public CompletableFuture<Void> thenAcceptAsync(Consumer<? super T> action, Executor executor) {
        return follow(super.thenAcceptAsync(action, executor));
    }

    @Override
    public CompletableFuture<Void> thenRun(Runnable action) {
        return follow(super.thenRun(action));
    }

    @Override
    public CompletableFuture<Void> thenRunAsync(Runnable action) {
        return follow(super.thenRunAsync(action));
    }

    @Override
    public CompletableFuture<Void> thenRunAsync(Runnable action, Executor executor) {
        return follow(super.thenRunAsync(action, executor));
    }

    @Override
    public <U> CompletableFuture<U> thenCompose(Function<? super T, ? extends CompletionStage<U>> action) {
        return follow(super.thenCompose(action));
    }

    @Override
    public <U> CompletableFuture<U> thenComposeAsync(Function<? super T, ? extends CompletionStage<U>> action) {
        return follow(super.thenComposeAsync(action));
    }

    @Override
    public <U> CompletableFuture<U> thenComposeAsync(Function<? super T, ? extends CompletionStage<U>> action, Executor executor) {
        return follow(super.thenComposeAsync(action, executor));
    }

    @Override
    public <U> CompletableFuture<U> handle(BiFunction<? super T, Throwable, ? extends U> action) {
        return follow(super.handle(action));
    }

    @Override
    public <U> CompletableFuture<U> handleAsync(BiFunction<? super T, Throwable, ? extends U> action) {
        return follow(super.handleAsync(action));
    }

    @Override
    public <U> CompletableFuture<U> handleAsync(BiFunction<? super T, Throwable, ? extends U> action, Executor executor) {
        return follow(super.handleAsync(action, executor));
    }

    @Override
    public CompletableFuture<T> whenComplete(BiConsumer<? super T, ? super Throwable> action) {
        return follow(super.whenComplete(action));
    }

    @Override
    public CompletableFuture<T> whenCompleteAsync(BiConsumer<? super T, ? super Throwable> action) {
        return follow(super.whenCompleteAsync(action));
    }

    @Override
    public CompletableFuture<T> whenCompleteAsync(BiConsumer<? super T, ? super Throwable> action, Executor executor) {
        return follow(super.whenCompleteAsync(action, executor));
    }

    @Override
    public <U, V> CompletableFuture<V> thenCombine(
            CompletionStage<? extends U> other, BiFunction<? super T, ? super U, ? extends V> action) {
        return follow(super.thenCombine(other, action));
    }

    @Override
    public <U, V> CompletableFuture<V> thenCombineAsync(
            CompletionStage<? extends U> other, BiFunction<? super T, ? super U, ? extends V> action) {
        return follow(super.thenCombineAsync(other, action));
    }

    @Override
    public <U, V> CompletableFuture<V> thenCombineAsync(
            CompletionStage<? extends U> other, BiFunction<? super T, ? super U, ? extends V> action, Executor executor) {
        return follow(super.thenCombineAsync(other, action, executor));
    }

    @Override
    public <U> CompletableFuture<Void> thenAcceptBoth(CompletionStage<? extends U> other, BiConsumer<? super T, ? super U> action) {
        return follow(super.thenAcceptBoth(other, action));
    }

    @Override
    public <U> CompletableFuture<Void> thenAcceptBothAsync(CompletionStage<? extends U> other, BiConsumer<? super T, ? super U> action) {
        return follow(super.thenAcceptBothAsync(other, action));
    }

    @Override
    public <U> CompletableFuture<Void> thenAcceptBothAsync(
            CompletionStage<? extends U> other, BiConsumer<? super T, ? super U> action, Executor executor) {
        return follow(super.thenAcceptBothAsync(other, action, executor));
    }

    @Override
    public CompletableFuture<Void> runAfterBoth(CompletionStage<?> other, Runnable action) {
        return follow(super.runAfterBoth(other, action));
    }

    @Override
    public CompletableFuture<Void> runAfterBothAsync(CompletionStage<?> other, Runnable action) {
        return follow(super.runAfterBothAsync(other, action));
    }

    @Override
    public CompletableFuture<Void> runAfterBothAsync(CompletionStage<?> other, Runnable action, Executor executor) {
        return follow(super.runAfterBothAsync(other, action, executor));
    }

    @Override
    public <U> CompletableFuture<U> applyToEither(CompletionStage<? extends T> other, Function<? super T, U> action) {
        return follow(super.applyToEither(other, action));
    }

    @Override
    public <U> CompletableFuture<U> applyToEitherAsync(CompletionStage<? extends T> other, Function<? super T, U> action) {
        return follow(super.applyToEitherAsync(other, action));
    }

    @Override
    public <U> CompletableFuture<U> applyToEitherAsync(
            CompletionStage<? extends T> other, Function<? super T, U> action, Executor executor) {
        return follow(super.applyToEitherAsync(other, action, executor));
    }

    @Override
    public CompletableFuture<Void> acceptEither(CompletionStage<? extends T> other, Consumer<? super T> action) {
        return follow(super.acceptEither(other, action));
    }

    @Override
    public CompletableFuture<Void> acceptEitherAsync(CompletionStage<? extends T> other, Consumer<? super T> action) {
        return follow(super.acceptEitherAsync(other, action));
    }

    @Override
    public CompletableFuture<Void> acceptEitherAsync(CompletionStage<? extends T> other, Consumer<? super T> action, Executor executor) {
        return follow(super.acceptEitherAsync(other, action, executor));
    }

    @Override
    public CompletableFuture<Void> runAfterEither(CompletionStage<?> other, Runnable action) {
        return follow(super.runAfterEither(other, action));
    }

    @Override
    public CompletableFuture<Void> runAfterEitherAsync(CompletionStage<?> other, Runnable action) {
        return follow(super.runAfterEitherAsync(other, action));
    }

    @Override
    public CompletableFuture<Void> runAfterEitherAsync(CompletionStage<?> other, Runnable action, Executor executor) {
        return follow(super.runAfterEitherAsync(other, action, executor));
    }

    @Override
    public CompletableFuture<T> exceptionally(Function<Throwable, ? extends T> action) {
        return follow(super.exceptionally(action));
    }

    // The next five override methods of Java 12.

    @SuppressWarnings("MissingOverride")
    public CompletableFuture<T> exceptionallyAsync(Function<Throwable, ? extends T> action) {
        return this.<T>handleAsync((value, error) -> error == null ? value : action.apply(error));
    }

    @SuppressWarnings("MissingOverride")
    public CompletableFuture<T> exceptionallyAsync(Function<Throwable, ? extends T> action, Executor executor) {
        return this.<T>handleAsync((value, error) -> error == null ? value : action.apply(error), executor);
    }

    @SuppressWarnings("MissingOverride")
    public CompletableFuture<T> exceptionallyCompose(Function<Throwable, ? extends CompletionStage<T>> action) {
        return handle(recovery(action)).thenCompose(next -> next);
    }

    @SuppressWarnings("MissingOverride")
    public CompletableFuture<T> exceptionallyComposeAsync(Function<Throwable, ? extends CompletionStage<T>> action) {
        return handleAsync(recovery(action)).thenCompose(next -> next);
    }

    @SuppressWarnings("MissingOverride")
    public CompletableFuture<T> exceptionallyComposeAsync(Function<Throwable, ? extends CompletionStage<T>> action, Executor executor) {
        return handleAsync(recovery(action), executor).thenCompose(next -> next);
    }

    private BiFunction<T, Throwable, CompletionStage<T>> recovery(Function<Throwable, ? extends CompletionStage<T>> action) {
        return (value, error) -> error == null ? completedFuture(value) : action.apply(error);
    }
}
