package io.tenure.internal.locks;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.Metric;
import io.tenure.UnavailableException;
import io.tenure.internal.net.Cluster;
import io.tenure.internal.net.Errors;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Loop;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/**
 * Decides when a lock call gives up. Its timeout ends the wait for other holders. As long as nobody is known to hold the lock, the call
 * gives the cluster at least a second to answer. A try, and the call of a JVM that has yet to connect, get the request timeout.
 */
final class AcquireTimeout {
    /** Completes with the error for the caller. */
    final CompletableFuture<RuntimeException> exhausted = new CompletableFuture<>();

    private final Loop loop;
    private @Nullable Supplier<RuntimeException> blocker;
    private @Nullable RuntimeException outage;
    private boolean isOver;

    /** The timers end with the call. */
    AcquireTimeout(Cluster cluster, long timeout, CompletableFuture<Void> cancelled, CompletableFuture<?> call) {
        loop = cluster.loop;
        cancelled.thenRun(() -> exhausted.complete(new CancellationException()));
        isOver = timeout == 0;
        if (timeout < Clock.FOREVER) {
            boolean isPatient = timeout == 0 || loop.count(Metric.CONNECTIONS_OPENED, 0) == 0;
            // The error of a request that times out comes a little earlier, and names the cause.
            long answerWait = (isPatient ? cluster.timeout : Math.min(SECOND, cluster.timeout)) + 100 * MILLISECOND;
            loop.unless(call, timeout, () -> {
                stopWaiting();
                loop.unless(call, answerWait - timeout, () -> exhausted.complete(outage != null ? outage
                        : new UnavailableException("the cluster did not answer in time; check that a majority of the members runs")));
            });
        }
    }

    /** Ends the wait for other holders, as the timeout does. */
    void stopWaiting() {
        isOver = true;
        if (blocker != null) {
            exhausted.complete(blocker.get());
        }
    }

    boolean isOver() {
        return isOver;
    }

    /** Notes that someone else holds the lock. */
    void blocked(Supplier<RuntimeException> error) {
        blocker = error;
        if (isOver) {
            exhausted.complete(error.get());
        }
    }

    /** Repeats a request through an outage or the wait after a restore, until the caller gives up or the check throws. */
    <T> CompletableFuture<T> persist(Runnable check, Supplier<CompletableFuture<T>> request) {
        return loop.retry(() -> {
            if (exhausted.isDone()) {
                throw exhausted.join();
            }
            check.run();
            return request.get();
        }, error -> {
            if (error instanceof UnavailableException) {
                outage = error;
            } else if (Errors.isLockWait(error)) {
                blocked(() -> error);
                return !exhausted.isDone();
            }
            return error instanceof UnavailableException && !isOver && !exhausted.isDone();
        });
    }
}
