package io.tenure.internal.net;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static java.util.concurrent.CompletableFuture.completedFuture;

import io.tenure.TenureException;
import io.tenure.UnavailableException;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/** Sends writes with IDs. The cluster applies such a write once, and gives each repeat the first response. */
final class WriteIds {
    /** After this wait for a new count, a write uses an older one. At worst, the cluster refuses it. */
    private static final long COUNT_WAIT_MAX = 1500 * MILLISECOND;

    private final Cluster cluster;
    private final Loop loop;
    /** Concurrent writes share it. */
    private @Nullable CompletableFuture<Receipts> inquiry;

    WriteIds(Loop loop, Cluster cluster) {
        this.loop = loop;
        this.cluster = cluster;
        loop.onRepair(() -> inquiry = null);
    }

    /**
     * Repeats a write until the time {@code end}.
     *
     * @param isUndoable says that the caller cleans up after unanswered attempts. The write is then repeated even without an ID, and its
     *     outcome is never reported as unknown.
     */
    <T> CompletableFuture<T> send(long end, long usefulFor, boolean isUndoable, Function<String, Attempt<T>> withId) {
        PendingAttempts pending = new PendingAttempts();
        // A new JVM can need most of the timeout to connect. With only the rest, the write would have an unknown outcome.
        boolean getsWholeTimeout = !isUndoable && cluster.members.current().calls.established() == null;
        return loop.retry(() -> newId(end).thenCompose(id -> {
            CallTimeouts timeouts = CallTimeouts.ofCall(getsWholeTimeout ? cluster.timeout : end - Clock.now(), usefulFor);
            Attempt<T> write = pending.track(withId.apply(id));
            if (id.isEmpty()) {
                return isUndoable ? cluster.hedged(timeouts, write) : cluster.sendOnce(end, write);
            }
            return Futures.recover(repeat(timeouts, write, pending), TenureException.class,
                    error -> Futures.failed(explain(error, !isUndoable && pending.sentCount() > 0)));
        }), error -> error instanceof UnavailableException && pending.sentCount() == 0 && Clock.now() + Loop.RETRY_PAUSE < end);
    }

    private CompletableFuture<String> newId(long end) {
        Connection current = cluster.members.current().calls.established();
        if (current != null && current.receipts.areFresh()) {
            return completedFuture(current.receipts.newWriteId());
        }
        long left = end - Clock.now();
        if (inquiry == null || inquiry.isDone()) {
            CallTimeouts timeouts = CallTimeouts.ofCall(left, Clock.FOREVER);
            inquiry = cluster.newHedgedCall(timeouts, connection -> connection.receipts.refresh(cluster.timeout))
                    .runAndCancelLosers();
        }
        CompletableFuture<String> id = inquiry.thenApply(Receipts::newWriteId);
        loop.unless(id, Math.min(COUNT_WAIT_MAX, left / 2), () -> {
            if (current != null && current.receipts.areKept()) {
                id.complete(current.receipts.newWriteId());
            }
        });
        return id;
    }

    private <T> CompletableFuture<T> repeat(CallTimeouts timeouts, Attempt<T> write, PendingAttempts pending) {
        Attempt<T> ifRecognized = connection -> connection.receipts.areKept() ? write.send(connection)
                : Futures.failed(new Errors.Declined("this endpoint would not recognize a repeated write"));
        HedgedCall<T> hedged = cluster.newHedgedCall(timeouts, ifRecognized).preparedBy(this::learnSupport);
        long end = Clock.now() + timeouts.timeout;
        return Futures.recover(hedged.run(), TenureException.class, error -> {
            // In a slow cluster, the other attempts are about to be refused too. The outcome is then known.
            CompletableFuture<Void> others = Errors.isOutcomeOfWrite(error) ? Futures.done() : pending.quiet();
            return loop.atMost(end - Clock.now(), others).thenCompose(over -> Futures.failed(error));
        }).whenComplete((value, error) -> hedged.cancelLosers());
    }

    private TenureException explain(TenureException error, boolean mayBeApplied) {
        boolean isOutdated = Errors.isWriteIdOutdated(error);
        if (isOutdated) {
            forgetCounts();
        }
        if (mayBeApplied && !Errors.isOutcomeOfWrite(error)) {
            return Errors.unknownOutcome(cluster.members.current().endpoint, error);
        }
        return isOutdated ? new UnavailableException(error.getMessage() + "; try again") : error;
    }

    private CompletableFuture<?> learnSupport(Connection connection) {
        Receipts receipts = connection.receipts;
        return receipts.areKept() || receipts.areFresh() ? Futures.done() : receipts.refresh(cluster.timeout);
    }

    private void forgetCounts() {
        for (Member member : cluster.members.all) {
            Connection connection = member.calls.established();
            if (connection != null) {
                connection.receipts.forget();
            }
        }
    }
}
