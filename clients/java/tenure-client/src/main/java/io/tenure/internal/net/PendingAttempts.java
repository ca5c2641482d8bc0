package io.tenure.internal.net;

import io.tenure.internal.runtime.Futures;
import java.util.concurrent.CompletableFuture;

/** Counts the attempts of a write that have no answer. A member that hung can apply them at any later time. */
public final class PendingAttempts {
    private int runningCount;
    private int unansweredCount;
    private int sentCount;
    private CompletableFuture<Void> quiet = Futures.done();

    public <T> Attempt<T> track(Attempt<T> attempt) {
        return track(attempt, false);
    }

    /** If the attempts share a write ID, the response to one of them settles the others when they end. */
    public <T> Attempt<T> track(Attempt<T> attempt, boolean hasWriteId) {
        CompletableFuture<Void> receipt = new CompletableFuture<>();
        return connection -> {
            CompletableFuture<T> answer = attempt.send(connection);
            sentCount++;
            if (runningCount++ == 0) {
                quiet = new CompletableFuture<>();
            }
            return answer.whenComplete((value, error) -> {
                if (error != null && Errors.isUnanswered(Futures.unwrap(error))) {
                    unansweredCount++;
                    receipt.thenRun(() -> unansweredCount--);
                } else if (error != null) {
                    sentCount--;
                } else if (hasWriteId) {
                    receipt.complete(null);
                }
                if (--runningCount == 0) {
                    quiet.complete(null);
                }
            });
        };
    }

    /** Returns the number of attempts that a member may have applied. */
    public int sentCount() {
        return sentCount;
    }

    public boolean isSettled() {
        return runningCount + unansweredCount == 0;
    }

    /** Completes when all attempts so far have ended. If one has no answer then, its outcome stays unknown. */
    public CompletableFuture<Void> quiet() {
        return quiet;
    }
}
