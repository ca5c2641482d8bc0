package io.tenure.internal.runtime;

import static java.util.concurrent.CompletableFuture.completedFuture;

import io.tenure.TenureException;
import java.util.Collection;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/** Functions for {@link CompletableFuture} that Java 8 lacks. Their callbacks get the original exception instead of its wrapper. */
public final class Futures {
    static {
        // The JVM links a lambda at its first use, and repeats a failure to link it forever. So that must not happen in a full heap.
        forward(done(), new CompletableFuture<>());
        always(done(), () -> {});
    }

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

    /** Runs code of the program. If that runs out of memory, only the future fails, and the client keeps its leases. */
    public static <T> CompletableFuture<T> supply(Supplier<T> task, Executor executor) {
        return CompletableFuture.supplyAsync(() -> {
            try {
                return task.get();
            } catch (OutOfMemoryError e) {
                throw unwrap(e);
            }
        }, executor);
    }

    /** Calls one of the functions. An error of the first one also goes to the second. */
    public static <T> void when(CompletableFuture<T> future, Consumer<? super T> success, Consumer<RuntimeException> failure) {
        onFailure(future.thenAccept(success), failure);
    }

    public static void onFailure(CompletableFuture<?> future, Consumer<RuntimeException> failure) {
        whenDone(future, (value, error) -> {
            if (error != null) {
                failure.accept(unwrap(error));
            }
        });
    }

    /** Like {@code whenComplete}, but reports what the action throws. The action gets the error with its wrapper. */
    public static <T> void whenDone(CompletableFuture<T> future, BiConsumer<? super T, @Nullable Throwable> action) {
        future.whenComplete((value, error) -> {
            // Unlike Log.catching, this needs no memory for a lambda.
            try {
                action.accept(value, error);
            } catch (Throwable e) {
                Log.failure(e);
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

    /** Returns the results in the order of the futures. */
    public static <T extends @Nullable Object> CompletableFuture<List<T>> values(Stream<CompletableFuture<T>> futures) {
        List<CompletableFuture<T>> started = futures.collect(Collectors.toList());
        return all(started).thenApply(done -> started.stream().map(CompletableFuture::join).collect(Collectors.toList()));
    }

    public static CompletableFuture<Void> withoutValue(CompletableFuture<?> future) {
        return future.thenRun(() -> {});
    }

    public static RuntimeException unwrap(Throwable error) {
        Throwable cause = error.getCause();
        if (cause != null && (error instanceof CompletionException || error instanceof ExecutionException)) {
            return unwrap(cause);
        }
        RepairingEventLoop.noteErrorOfThread(error);
        return error instanceof RuntimeException ? (RuntimeException) error : new TenureException(error.toString(), error);
    }
}
