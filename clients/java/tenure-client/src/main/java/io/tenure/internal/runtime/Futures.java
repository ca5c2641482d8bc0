package io.tenure.internal.runtime;

import static java.util.concurrent.CompletableFuture.completedFuture;

import io.tenure.TenureException;
import java.util.Collection;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;

/** Functions for {@link CompletableFuture} that Java 8 lacks. Their callbacks get the original exception instead of its wrapper. */
public final class Futures {
    private Futures() {}

    public static CompletableFuture<Void> done() {
        return completedFuture(null);
    }

    public static <T> CompletableFuture<T> failed(Throwable error) {
        CompletableFuture<T> future = new CompletableFuture<>();
        future.completeExceptionally(error);
        return future;
    }

    /** Starts an operation. If it throws, the future fails. */
    public static <T> CompletableFuture<T> start(Supplier<CompletableFuture<T>> operation) {
        try {
            return operation.get();
        } catch (RuntimeException | LinkageError e) {
            return failed(e);
        }
    }

    /** Calls one of the functions. An error of the first one also goes to the second. */
    public static <T> void when(CompletableFuture<T> future, Consumer<? super T> success, Consumer<RuntimeException> failure) {
        onFailure(future.thenAccept(success), failure);
    }

    public static void onFailure(CompletableFuture<?> future, Consumer<RuntimeException> failure) {
        future.whenComplete((value, error) -> {
            if (error != null) {
                Log.catching(() -> failure.accept(unwrap(error)));
            }
        });
    }

    public static void always(CompletableFuture<?> future, Runnable action) {
        future.whenComplete((value, error) -> Log.catching(action));
    }

    public static <T> void forward(CompletableFuture<? extends T> source, CompletableFuture<T> target) {
        when(source, target::complete, target::completeExceptionally);
    }

    /** Continues with another operation after an error of this class. */
    public static <T, E extends RuntimeException> CompletableFuture<T> recover(
            CompletableFuture<T> future, Class<E> kind, Function<E, CompletableFuture<T>> fallback) {
        return future.handle((value, error) -> {
            return error != null && kind.isInstance(unwrap(error)) ? fallback.apply(kind.cast(unwrap(error))) : future;
        }).thenCompose(Function.identity());
    }

    public static CompletableFuture<Void> all(Collection<? extends CompletableFuture<?>> futures) {
        return CompletableFuture.allOf(futures.toArray(new CompletableFuture<?>[0]));
    }

    public static CompletableFuture<Void> withoutValue(CompletableFuture<?> future) {
        return future.thenRun(() -> {});
    }

    public static RuntimeException unwrap(Throwable error) {
        Throwable cause = error.getCause();
        if (cause != null && (error instanceof CompletionException || error instanceof ExecutionException)) {
            return unwrap(cause);
        }
        return error instanceof RuntimeException ? (RuntimeException) error : new TenureException(error.toString(), error);
    }
}
