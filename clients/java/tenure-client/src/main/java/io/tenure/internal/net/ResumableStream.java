package io.tenure.internal.net;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.Subscription;
import io.tenure.TenureException;
import io.tenure.UnavailableException;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import java.util.concurrent.CompletableFuture;
import org.jspecify.annotations.Nullable;

/** A stream that is opened again after it breaks or goes silent, and that moves when the client switches to another member. */
public final class ResumableStream<Q, R> implements Subscription, Members.Follower {
    /** Its method {@code ended} gets only errors that retries cannot fix. */
    public interface Listener<Q, R> extends Stream.Listener<R> {
        /** Sends the requests with which a new stream continues. The server must respond to them. */
        void opened(Stream<Q, R> stream);

        /** Sends a request that always gets a response, if the method has one. */
        default void ping() {}

        /** Says whether someone waits for the stream. If not, only its own requests and the renewals show that its member hangs. */
        default boolean isAwaited() {
            return true;
        }

        /** Says whether the program misses nothing if the stream is opened again. If not, the client does not move home. */
        default boolean movesWithoutLoss() {
            return true;
        }
    }

    private static final long PAUSE_MAX = 400 * MILLISECOND;
    private static final long PING_DELAY = SECOND;
    private static final long PING_TIMEOUT = 2 * SECOND;
    private static final long HEARTBEAT_INTERVAL = 5 * SECOND;
    /** Replaces the timeout until a stream has responded. It doubles with each silent stream, in case the member is only slow. */
    private static final long FIRST_TIMEOUT = 500 * MILLISECOND;
    private static final long FIRST_TIMEOUT_MAX = 8 * SECOND;

    private final Cluster cluster;
    private final Rpc<Q, R> rpc;
    private final Listener<Q, R> listener;
    private final Subscription repair;
    private @Nullable Stream<Q, R> stream;
    /** Completes with the next response, or the end of the stream. */
    private CompletableFuture<Void> expected = Futures.done();
    private long firstTimeout = FIRST_TIMEOUT;
    private long openedAt;
    private boolean isClosed;

    public ResumableStream(Cluster cluster, Rpc<Q, R> rpc, Listener<Q, R> listener) {
        this.cluster = cluster;
        this.rpc = rpc;
        this.listener = listener;
        repair = cluster.loop.onRepair(() -> {
            closeStream();
            open();
        });
        cluster.members.followers.add(this);
        cluster.monitor();
        cluster.loop.execute(this::open);
    }

    @Override
    public boolean isAwaited() {
        return listener.isAwaited();
    }

    @Override
    public boolean movesWithoutLoss() {
        return listener.movesWithoutLoss();
    }

    /** Replaces the stream unless something arrives soon. Behind a proxy, one stream can be silent while its connection works. */
    public void expectResponse() {
        expectResponse(PING_TIMEOUT);
    }

    private void expectResponse(long timeout) {
        if (stream != null && expected.isDone()) {
            expected = new CompletableFuture<>();
            cluster.loop.unless(expected, PING_DELAY, () -> {
                listener.ping();
                cluster.loop.unless(expected, timeout, this::replaceSilent);
            });
        }
    }

    private void replaceSilent() {
        Connection connection = cluster.members.current().calls.established();
        if (isDelayed()) {
            cluster.loop.unless(expected, PING_TIMEOUT, this::replaceSilent);
        } else if (connection == null) {
            reopen();
        } else {
            // A probe would not show which member gets the next stream.
            openOn(connection);
            firstTimeout = Math.min(2 * firstTimeout, FIRST_TIMEOUT_MAX);
        }
    }

    /** Says whether a slow link can explain why the stream is silent. */
    public boolean isDelayed() {
        return stream != null && stream.isDelayed();
    }

    /** A large message would start again on each new stream, and make that member look slow too. */
    @Override
    public void move() {
        if (isDelayed()) {
            cluster.loop.after(PAUSE_MAX, this::move);
        } else {
            reopen();
        }
    }

    /** Replaces the stream, unless that is in progress. */
    public void reopen() {
        if (stream != null) {
            closeStream();
            // A stream that fails at once must not keep both sides busy.
            cluster.loop.after(Math.max(openedAt + Loop.jittered(PAUSE_MAX) - Clock.now(), 0), this::open);
        }
    }

    private void open() {
        Futures.when(cluster.loop.retry(cluster::find, error -> error instanceof UnavailableException && !isClosed), connection -> {
            if (!isClosed && connection.endpoint.equals(cluster.members.current().endpoint)) {
                openOn(connection);
            } else if (!isClosed) {
                open();
            }
        }, error -> fail(error instanceof TenureException ? (TenureException) error : new TenureException(error.toString(), error)));
    }

    private void openOn(Connection connection) {
        closeStream();
        openedAt = Clock.now();
        stream = connection.open(rpc, new Stream.Listener<R>() {
            @Override
            public void received(R response) {
                expected.complete(null);
                firstTimeout = FIRST_TIMEOUT;
                if (stream != null && stream.hasHeartbeats()) {
                    expectResponse(HEARTBEAT_INTERVAL + PING_TIMEOUT - PING_DELAY);
                }
                listener.received(response);
            }

            @Override
            public void ended(TenureException error) {
                if (error instanceof UnavailableException) {
                    reopen();
                } else {
                    fail(error);
                }
            }
        });
        expectResponse(firstTimeout);
        listener.opened(stream);
    }

    private void fail(TenureException error) {
        if (!isClosed && !cluster.loop.isDamaged()) {
            close();
            listener.ended(error);
        }
    }

    @Override
    public void close() {
        isClosed = true;
        repair.close();
        cluster.members.followers.remove(this);
        closeStream();
    }

    private void closeStream() {
        expected.complete(null);
        if (stream != null) {
            stream.close();
            stream = null;
        }
    }
}
