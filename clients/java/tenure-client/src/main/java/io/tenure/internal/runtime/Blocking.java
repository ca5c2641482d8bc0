package io.tenure.internal.runtime;

import io.tenure.TenureException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** Turns the asynchronous calls of the API into blocking ones. */
public final class Blocking {
    private Blocking() {}

    /** Waits even if the thread is interrupted, and keeps its flag. */
    public static <T extends @Nullable Object> T join(CompletableFuture<T> call) {
        boolean wasInterrupted = false;
        try {
            while (true) {
                try {
                    return get(call);
                } catch (InterruptedException e) {
                    wasInterrupted = true;
                }
            }
        } finally {
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /** Cancels the call if the thread is interrupted. */
    public static <T extends @Nullable Object> T await(Supplier<CompletableFuture<T>> start) throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        CompletableFuture<T> call = start.get();
        try {
            return get(call);
        } catch (InterruptedException e) {
            if (cancel(call)) {
                throw e;
            }
            // It is too late to undo the call.
            Thread.currentThread().interrupt();
            return join(call);
        }
    }

    private static boolean cancel(CompletableFuture<?> call) {
        try {
            return call.cancel(false);
        } catch (Error e) {
            if (call instanceof Reply) {
                ((Reply<?>) call).noteErrorOfCaller(e);
            }
            throw e;
        }
    }

    private static <T extends @Nullable Object> T get(CompletableFuture<T> call) throws InterruptedException {
        if (!(call instanceof Reply)) {
            return resultOf(call);
        }
        Reply<T> reply = (Reply<T>) call;
        reply.isAwaited = true;
        try {
            return resultOf(reply.outcome);
        } catch (Error e) {
            reply.noteErrorOfCaller(e);
            throw e;
        }
    }

    private static <T extends @Nullable Object> T resultOf(CompletableFuture<T> outcome) throws InterruptedException {
        // In a fork-join pool, a future that waits runs other tasks on this thread. They would re-enter its locks.
        CountDownLatch done = new CountDownLatch(1);
        Futures.always(outcome, done::countDown);
        while (!outcome.isDone()) {
            // The signal can get lost if memory runs out.
            boolean unused = done.await(1, TimeUnit.SECONDS);
        }
        try {
            return outcome.join();
        } catch (CompletionException e) {
            RuntimeException error = Futures.unwrap(e);
            throw error instanceof TenureException ? ((TenureException) error).withCurrentStack() : error;
        }
    }
}
