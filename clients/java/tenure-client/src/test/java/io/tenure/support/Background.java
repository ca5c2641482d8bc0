package io.tenure.support;

import static io.tenure.support.Waiting.resultOf;

import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;

/** A task on a thread of its own. */
public final class Background<T> {
    public final CompletableFuture<T> result = new CompletableFuture<>();
    public final Thread thread;

    private Background(Callable<T> task) {
        thread = new Thread(() -> {
            try {
                result.complete(task.call());
            } catch (Throwable e) {
                result.completeExceptionally(e);
            }
        }, "test-background");
    }

    public static <T> Background<T> start(Callable<T> task) {
        Background<T> background = new Background<>(task);
        background.thread.setDaemon(true);
        background.thread.start();
        return background;
    }

    /** Returns the result of the task, or throws its error. */
    public T join() throws Exception {
        return resultOf(result);
    }
}
