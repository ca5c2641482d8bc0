package io.tenure.internal.net;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static io.tenure.internal.runtime.Clock.SECOND;
import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.Empty;
import io.grpc.ConnectivityState;
import io.tenure.Metric;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import org.jspecify.annotations.Nullable;

/** Keeps one connection to an endpoint. It replaces a connection that breaks, or that is silent while a new one answers. */
final class Link {
    private static final Rpc<Empty, Empty> HEALTH =
            Rpc.unary("grpc.health.v1.Health/Check", Empty.getDefaultInstance(), Empty.getDefaultInstance());
    /** How long a connection has to answer a probe before a new one is tried. */
    private static final long SILENCE_MAX = 500 * MILLISECOND;
    /** When another attempt to connect starts beside a slow one. Behind a load balancer, it may reach another member. */
    private static final long DIAL_INTERVAL = 1200 * MILLISECOND;
    private static final long DIAL_TIMEOUT = 10 * SECOND;
    /** How long calls get the error of the last attempt to connect, instead of making a new one. */
    private static final long FAILURE_PAUSE = 100 * MILLISECOND;

    private final Loop loop;
    private final Login login;
    private final Endpoint endpoint;
    /** Includes those that are being opened or closed. The thread that creates one adds it, because the loop may have stopped. */
    private final Set<Connection> connections = ConcurrentHashMap.newKeySet();
    @SuppressWarnings("UndefinedEquals") // Futures are compared by identity.
    private final Set<CompletableFuture<Connection>> waiters = new LinkedHashSet<>();
    private @Nullable Connection current;
    private @Nullable RuntimeException failure;
    private long nextDial;
    private int dialCount;
    private boolean isChecking;
    private volatile boolean isClosed;

    Link(Loop loop, Login login, Endpoint endpoint) {
        this.loop = loop;
        this.login = login;
        this.endpoint = endpoint;
        loop.onRepair(this::reset);
    }

    /** Returns the connection if it is established. */
    @Nullable Connection established() {
        return current != null && current.channel.getState(false) == ConnectivityState.READY ? current : null;
    }

    long answerCount() {
        return current == null ? 0 : current.answerCount;
    }

    /** Returns an established connection. So a request that has not got one was certainly not sent. */
    CompletableFuture<Connection> connect() {
        RuntimeException refusal = Environment.refusal(endpoint);
        if (refusal != null) {
            return Futures.failed(refusal);
        }
        Connection connection = established();
        if (connection != null) {
            return completedFuture(connection);
        }
        dialIfDue();
        if (failure != null) {
            return Futures.failed(failure);
        }
        CompletableFuture<Connection> waiter = new CompletableFuture<>();
        waiters.add(waiter);
        return waiter;
    }

    /** Checks in the background whether the connection still works, unless it was never used. */
    void suspect() {
        Connection old = established();
        if (old == null && !waiters.isEmpty()) {
            dialIfDue();
        } else if (old != null && !isChecking) {
            isChecking = true;
            CompletableFuture<Void> check = works(old, SILENCE_MAX).thenCompose(works -> works ? Futures.done() : replace(old));
            Futures.always(loop.atMost(DIAL_INTERVAL, check), () -> loop.after(SILENCE_MAX, () -> isChecking = false));
        }
    }

    private void dialIfDue() {
        if (Clock.now() < nextDial) {
            return;
        }
        nextDial = Clock.now() + DIAL_INTERVAL;
        failure = null;
        Futures.when(dial(), fresh -> {
            if (established() == null) {
                adopt(fresh);
            } else {
                close(fresh);
            }
        }, error -> {
            failure = error;
            nextDial = Clock.now() + FAILURE_PAUSE;
            takeWaiters().forEach(waiter -> waiter.completeExceptionally(error));
        });
    }

    private CompletableFuture<Connection> dial() {
        int attempt = dialCount++;
        return loop.offload(() -> create(attempt)).thenCompose(fresh -> {
            // Only a call shows why a connection fails. Any answer will do.
            return fresh.send(HEALTH, Empty.getDefaultInstance(), DIAL_TIMEOUT).handle((response, error) -> {
                if (error != null && Errors.isUnanswered(Futures.unwrap(error))) {
                    close(fresh);
                    throw Futures.unwrap(error);
                }
                return fresh;
            });
        });
    }

    /** Blocks. */
    private Connection create(int attempt) {
        Connection fresh = new Connection(loop, login, endpoint, attempt);
        connections.add(fresh);
        if (isClosed) {
            close(fresh);
        }
        return fresh;
    }

    /** After a pause or an election, both connections answer. Then the calls on the old one must not be cut off. */
    private CompletableFuture<Void> replace(Connection old) {
        return dial().thenCompose(fresh -> works(fresh, DIAL_INTERVAL)
                .thenCompose(freshWorks -> freshWorks ? works(old, CallTimeouts.HEDGE_DELAY) : completedFuture(true))
                .thenAccept(keepsOld -> {
                    if (keepsOld || !old.equals(current)) {
                        close(fresh);
                    } else {
                        loop.log.info("replaced a connection to " + endpoint + " that did not answer");
                        adopt(fresh);
                        retire(old);
                    }
                }));
    }

    /** A large message on a slow link also keeps probes from being answered. */
    private void retire(Connection old) {
        if (old.isTransferring()) {
            loop.after(CallTimeouts.HEDGE_DELAY, () -> retire(old));
        } else {
            close(old);
        }
    }

    private static CompletableFuture<Boolean> works(Connection connection, long timeout) {
        long answerCount = connection.answerCount;
        return connection.probe(timeout).handle((answer, error) -> connection.answerCount != answerCount);
    }

    private void adopt(Connection fresh) {
        current = fresh;
        nextDial = 0;
        loop.count(Metric.CONNECTIONS_OPENED, 1);
        fresh.channel.notifyWhenStateChanged(ConnectivityState.READY, () -> loop.execute(() -> {
            // A member that shuts down still answers the calls that it has.
            fresh.channel.shutdown();
            fresh.closeIdleStreams();
            loop.after(DIAL_INTERVAL, () -> close(fresh));
        }));
        takeWaiters().forEach(waiter -> waiter.complete(fresh));
    }

    private List<CompletableFuture<Connection>> takeWaiters() {
        List<CompletableFuture<Connection>> taken = new ArrayList<>(waiters);
        waiters.clear();
        return taken;
    }

    /** After memory ran out, a connection may have lost a part of a message. */
    private void reset() {
        current = null;
        nextDial = 0;
        isChecking = false;
        connections.forEach(this::close);
    }

    private void close(Connection connection) {
        connections.remove(connection);
        connection.channel.shutdownNow();
    }

    void close() {
        isClosed = true;
        connections.forEach(this::close);
    }
}
