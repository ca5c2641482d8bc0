package io.tenure.internal.net;

import io.tenure.UnavailableException;
import io.tenure.UnknownOutcomeException;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.concurrent.CompletableFuture;
import java.util.function.LongFunction;
import org.jspecify.annotations.Nullable;

/** Limits the calls in progress. With little CPU time, thousands would keep the client's event loop from renewing leases in time. */
final class Limiter {
    /** Limits the memory of a program that starts calls faster than the cluster answers. */
    private static final int WAITING_MAX = 200_000;

    private final Loop loop;
    private final long timeout;
    private final int runningMax;
    private final Deque<Runnable> waiting = new ArrayDeque<>();
    private int runningCount;
    /** Calls from before a repair no longer count as running, because they may never end. */
    private int repairCount;
    private long answeredAt;
    private @Nullable RuntimeException lastFailure;

    Limiter(Loop loop, long timeout, int runningMax) {
        this.loop = loop;
        this.timeout = timeout;
        this.runningMax = runningMax;
        loop.onRepair(this::repair);
    }

    private void repair() {
        repairCount++;
        runningCount = 0;
        while (runningCount < runningMax && !waiting.isEmpty()) {
            runningCount++;
            loop.execute(waiting.remove());
        }
    }

    /** Starts a call in its turn, and passes its timeout. The wait counts only while the cluster answers no other call. */
    <T> CompletableFuture<T> pass(LongFunction<CompletableFuture<T>> call) {
        if (runningCount < runningMax) {
            runningCount++;
            return run(call, timeout);
        } else if (waiting.size() >= WAITING_MAX) {
            return Futures.failed(new UnavailableException(WAITING_MAX + " calls of this client are waiting; start fewer at once"));
        }
        CompletableFuture<T> result = new CompletableFuture<>();
        long queuedAt = Clock.now();
        waiting.add(() -> Futures.forward(run(call, Math.max(queuedAt, answeredAt) + timeout - Clock.now()), result));
        return result;
    }

    private <T> CompletableFuture<T> run(LongFunction<CompletableFuture<T>> call, long left) {
        int repairsBefore = repairCount;
        CompletableFuture<T> answer =
                left <= 0 && lastFailure != null ? Futures.failed(lastFailure) : Futures.start(() -> call.apply(left));
        return answer.whenComplete((value, thrown) -> {
            RuntimeException error = thrown == null ? null : Futures.unwrap(thrown);
            if (error instanceof UnavailableException) {
                lastFailure = error;
            } else if (error instanceof UnknownOutcomeException) {
                lastFailure = new UnavailableException("the call was not sent, because the cluster has not answered earlier ones");
            } else {
                answeredAt = Clock.now();
            }
            if (repairCount != repairsBefore) {
                return;
            }
            if (waiting.isEmpty()) {
                runningCount = Math.max(runningCount - 1, 0);
            } else {
                loop.execute(waiting.remove());
            }
        });
    }
}
