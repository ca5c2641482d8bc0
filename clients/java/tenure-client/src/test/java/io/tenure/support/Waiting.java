package io.tenure.support;

import static java.time.Duration.ofMillis;
import static java.time.Duration.ofSeconds;
import static java.util.Objects.requireNonNull;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import java.time.Duration;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import org.awaitility.Awaitility;
import org.awaitility.core.ThrowingRunnable;

/** Waits with a deadline that is long enough for a busy machine. */
public final class Waiting {
    public static final Duration TIMEOUT = ofSeconds(60);

    private Waiting() {}

    /** Repeats an assertion on the calling thread until it holds. */
    public static void eventually(ThrowingRunnable assertion) {
        Awaitility.await().dontCatchUncaughtExceptions().pollInSameThread().pollDelay(Duration.ZERO).pollInterval(ofMillis(25))
                .atMost(TIMEOUT).untilAsserted(assertion);
    }

    /** Returns the result, or throws the error without its wrapper. Unlike {@code get}, it never runs other tests on this thread. */
    public static <T> T resultOf(CompletableFuture<T> future) throws Exception {
        BlockingQueue<Boolean> done = new LinkedBlockingQueue<>();
        CompletableFuture<T> unused = future.whenComplete((value, error) -> done.add(true));
        nextOf(done);
        try {
            return future.get();
        } catch (ExecutionException e) {
            throw e.getCause() instanceof Exception ? (Exception) e.getCause() : e;
        }
    }

    /** Removes the next element, as soon as there is one. */
    public static <T> T nextOf(BlockingQueue<T> queue) throws InterruptedException {
        return requireNonNull(queue.poll(TIMEOUT.toNanos(), NANOSECONDS), "nothing has arrived in time");
    }
}
