package io.tenure.internal.net;

import static io.tenure.internal.runtime.Clock.MILLISECOND;

import io.tenure.Subscription;
import io.tenure.TenureException;
import io.tenure.UnavailableException;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import org.jspecify.annotations.Nullable;

/** A stream that is opened again after it breaks, and that moves when the client switches to another member. */
public final class LastingStream<Q, R> implements Subscription {
    /** Its method {@code ended} gets only errors that retries cannot fix. */
    public interface Listener<Q, R> extends Stream.Listener<R> {
        /** Sends the requests with which a new stream continues. */
        void opened(Stream<Q, R> stream);
    }

    private static final long PAUSE_MAX = 400 * MILLISECOND;

    private final Cluster cluster;
    private final Rpc<Q, R> rpc;
    private final Listener<Q, R> listener;
    private final Runnable follower = this::reopen;
    private @Nullable Stream<Q, R> stream;
    private long openedAt;
    private boolean isClosed;

    public LastingStream(Cluster cluster, Rpc<Q, R> rpc, Listener<Q, R> listener) {
        this.cluster = cluster;
        this.rpc = rpc;
        this.listener = listener;
        cluster.members.followers.add(follower);
        cluster.monitor();
        cluster.loop.execute(this::open);
    }

    /** Replaces the stream, unless that is in progress. */
    public void reopen() {
        if (stream != null) {
            stream.close();
            stream = null;
            // A stream that fails at once must not keep both sides busy.
            cluster.loop.after(Math.max(openedAt + PAUSE_MAX - Clock.now(), 0), this::open);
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
        openedAt = Clock.now();
        stream = connection.open(rpc, new Stream.Listener<R>() {
            @Override
            public void received(R response) {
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
        listener.opened(stream);
    }

    private void fail(TenureException error) {
        if (!isClosed) {
            close();
            listener.ended(error);
        }
    }

    @Override
    public void close() {
        isClosed = true;
        cluster.members.followers.remove(follower);
        if (stream != null) {
            stream.close();
            stream = null;
        }
    }
}
