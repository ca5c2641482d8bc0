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
import org.jspecify.annotations.Nullable;

/**
 * One call that acquires a lock. It enters the queue again if the holder chooses a later waiter as its successor, if its claim is
 * deleted, or if the client's own session is lost during the wait.
 */
final class LockCall {
    final boolean hasTimeout;

    private final Sessions sessions;
    private final Loop loop;
    private final LockSpec spec;
    private final AcquireTimeout acquireTimeout;
    private final CompletableFuture<Acquisition> result = new CompletableFuture<>();
    private final long startedAt = Clock.now();
    private CompletableFuture<Session> session = new CompletableFuture<>();
    private @Nullable Acquisition latest;
    private boolean wasDenied;

    LockCall(Sessions sessions, LockSpec spec, long timeout, CompletableFuture<Void> cancelled) {
        this.sessions = sessions;
        this.spec = spec;
        hasTimeout = timeout < Clock.FOREVER;
        loop = sessions.core.loop;
        acquireTimeout = new AcquireTimeout(sessions.core.cluster, timeout, cancelled, result);
    }

    static CompletableFuture<Acquisition> run(Sessions sessions, LockSpec spec, long timeout, CompletableFuture<Void> cancelled) {
        return new LockCall(sessions, spec, timeout, cancelled).run();
    }

    CompletableFuture<Acquisition> run() {
        loop.count(Metric.LOCKS_WAITING, 1);
        Futures.forward(loop.retry(this::queue, this::queuesAgain).whenComplete((acquisition, error) -> {
            loop.count(Metric.LOCKS_WAITING, -1);
            if (error == null) {
                begin(acquisition);
            } else if (Futures.unwrap(error) instanceof LockTimeoutException) {
                loop.count(Metric.LOCK_TIMEOUTS, 1);
            }
        }), result);
        return result;
    }

    /** Returns null unless the caller is in the lock's queue in the cluster. */
    @Nullable Claim queuedClaim() {
        return latest != null && latest.isQueued() ? latest.claim() : null;
    }

    void stopWaiting() {
        acquireTimeout.stopWaiting();
    }

    private CompletableFuture<Acquisition> queue() {
        session = new CompletableFuture<>();
        Futures.forward(acquireTimeout.persist(() -> {}, sessions::current), session);
        acquireTimeout.exhausted.thenAccept(session::completeExceptionally);
        return session.thenCompose(found -> {
            latest = new Acquisition(found, spec);
            return latest.take(acquireTimeout);
        });
    }

    private boolean queuesAgain(RuntimeException error) {
        if (error instanceof PermissionException && !wasDenied && !session.isCompletedExceptionally()) {
            wasDenied = true;
            Session denied = session.join();
            if (denied.refusesChildren && !sessions.replacesLost()) {
                denied.localQueues.stopUsingChildren();
            }
            return denied.refusesChildren;
        }
        if (error instanceof LeaseLostException) {
            return sessions.replacesLost() || ((LeaseLostException) error).loss().kind() == Loss.Kind.CLAIM_DELETED;
        }
        return error instanceof Wait.PassedOver;
    }

    private void begin(Acquisition acquisition) {
        long acquiredAt = Clock.now();
        loop.count(Metric.LOCKS_ACQUIRED, 1);
        loop.count(Metric.LOCK_WAIT_NANOS, acquiredAt - startedAt);
        loop.count(Metric.LOCKS_HELD, 1);
        if (spec.limit != 0) {
            acquisition.expireAt(acquiredAt + spec.limit);
        }
        acquisition.hold.ended.thenAccept(loss -> {
            loop.count(Metric.LOCKS_HELD, -1);
            if (loss.kind() != Loss.Kind.RELEASED && loss.kind() != Loss.Kind.CLIENT_CLOSED) {
                loop.count(Metric.LOCKS_LOST, 1);
                loop.log.warn(loss.toString());
                if (acquisition.hold.wasGivenUp()) {
                    // The holder had no warning, so the claim stays until the holder closes it, or its lease expires.
                    return;
                }
                // If only one of several names was broken, the others protect the holder until it has stopped.
                if (loss.kind() != Loss.Kind.CLAIM_DELETED || spec.names.size() == 1) {
                    acquisition.leave();
                } else if (spec.limit != 0) {
                    loop.after(acquisition.expiresAt - Clock.now(), acquisition::leave);
                }
            }
        });
    }
}
