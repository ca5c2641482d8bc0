package io.tenure.internal.locks;

import io.tenure.LeaseLostException;
import io.tenure.LockTimeoutException;
import io.tenure.Loss;
import io.tenure.Metric;
import io.tenure.PermissionException;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import java.util.concurrent.CompletableFuture;

/** One call for a lock. It queues again if it is passed over, or if a session that can be replaced is lost while it waits. */
final class LockCall {
    private final Sessions sessions;
    private final Loop loop;
    private final LockSpec spec;
    private final Patience patience;
    private final CompletableFuture<Turn> result = new CompletableFuture<>();
    private final long startedAt = Clock.now();
    private CompletableFuture<Session> session = new CompletableFuture<>();
    private boolean wasDenied;

    private LockCall(Sessions sessions, LockSpec spec, long timeout, CompletableFuture<Void> cancelled) {
        this.sessions = sessions;
        this.spec = spec;
        loop = sessions.core.loop;
        patience = new Patience(sessions.core.cluster, timeout, cancelled, result);
    }

    static CompletableFuture<Turn> run(Sessions sessions, LockSpec spec, long timeout, CompletableFuture<Void> cancelled) {
        return new LockCall(sessions, spec, timeout, cancelled).run();
    }

    private CompletableFuture<Turn> run() {
        loop.count(Metric.LOCKS_WAITING, 1);
        Futures.forward(loop.retry(this::queue, this::queuesAgain).whenComplete((turn, error) -> {
            loop.count(Metric.LOCKS_WAITING, -1);
            if (error == null) {
                begin(turn);
            } else if (Futures.unwrap(error) instanceof LockTimeoutException) {
                loop.count(Metric.LOCK_TIMEOUTS, 1);
            }
        }), result);
        return result;
    }

    private CompletableFuture<Turn> queue() {
        session = new CompletableFuture<>();
        Futures.forward(patience.persist(() -> {}, sessions::current), session);
        patience.exhausted.thenAccept(session::completeExceptionally);
        return session.thenCompose(found -> new Turn(found, spec).take(patience));
    }

    private boolean queuesAgain(RuntimeException error) {
        if (error instanceof PermissionException && !wasDenied && !session.isCompletedExceptionally()) {
            wasDenied = true;
            Session denied = session.join();
            if (denied.refusesChildren && !sessions.replacesLost()) {
                denied.lines.stopUsingChildren();
            }
            return denied.refusesChildren;
        }
        return error instanceof Wait.PassedOver || (error instanceof LeaseLostException && sessions.replacesLost());
    }

    private void begin(Turn turn) {
        turn.acquiredAt = Clock.now();
        loop.count(Metric.LOCKS_ACQUIRED, 1);
        loop.count(Metric.LOCK_WAIT_NANOS, turn.acquiredAt - startedAt);
        loop.count(Metric.LOCKS_HELD, 1);
        if (spec.limit != 0) {
            turn.hold.extend(turn.acquiredAt + spec.limit, 0);
        }
        turn.hold.ended.thenAccept(loss -> {
            loop.count(Metric.LOCKS_HELD, -1);
            if (loss.kind() != Loss.Kind.RELEASED && loss.kind() != Loss.Kind.CLIENT_CLOSED) {
                loop.count(Metric.LOCKS_LOST, 1);
                loop.log.warn(loss.toString());
                // If only one of several names was broken, the others protect the holder until it has stopped.
                if (loss.kind() != Loss.Kind.CLAIM_DELETED || spec.names.size() == 1) {
                    turn.leave();
                } else if (spec.limit != 0) {
                    loop.after(turn.acquiredAt + spec.limit - Clock.now(), turn::leave);
                }
            }
        });
    }
}
