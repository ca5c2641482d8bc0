package io.tenure.cache;

import io.tenure.internal.runtime.Blocking;
import io.tenure.internal.runtime.Futures;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Function;

/** Lets a blocking call run code of the program on the calling thread, which has its transaction and its other thread-locals. */
final class CallerThread {
    private CallerThread() {}

    /** Runs the tasks of a call until it ends. An interrupt cancels the call. */
    static <T> T await(Function<Executor, CompletableFuture<T>> start) throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        // A call has one task at a time.
        BlockingQueue<Runnable> tasks = new LinkedBlockingQueue<>();
        CompletableFuture<T> call = start.apply(tasks::add);
        Futures.always(call, () -> tasks.add(() -> {}));
        try {
            while (!call.isDone()) {
                tasks.take().run();
            }
        } catch (InterruptedException e) {
            call.cancel(false);
            throw e;
        }
        return Blocking.join(call);
    }
}
