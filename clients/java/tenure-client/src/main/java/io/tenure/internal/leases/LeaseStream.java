package io.tenure.internal.leases;

import static io.tenure.internal.runtime.Clock.SECOND;

import com.google.protobuf.ByteString;
import io.tenure.Subscription;
import io.tenure.TenureException;
import io.tenure.internal.net.Cluster;
import io.tenure.internal.net.LastingStream;
import io.tenure.internal.net.Stream;
import io.tenure.v1.WatchRequest;
import io.tenure.v1.WatchResponse;
import org.jspecify.annotations.Nullable;

/** The stream of a watch of leases. It has no ping. So while it is quiet, a second stream shows whether it misses changes. */
final class LeaseStream implements LastingStream.Listener<WatchRequest, WatchResponse>, Subscription {
    /** The second stream can be silent too, so it is replaced at this interval. */
    private static final long QUIET_MAX = 5 * SECOND;

    private final Cluster cluster;
    private final LastingStream.Listener<WatchRequest, WatchResponse> listener;
    private final LastingStream<WatchRequest, WatchResponse> lasting;
    private final WatchRequest.Builder request;
    private Subscription timer = () -> {};
    private @Nullable Stream<WatchRequest, WatchResponse> witness;

    LeaseStream(Cluster cluster, ByteString keyPrefix, LastingStream.Listener<WatchRequest, WatchResponse> listener) {
        this.cluster = cluster;
        this.listener = listener;
        request = WatchRequest.newBuilder().setKeyPrefix(keyPrefix);
        lasting = new LastingStream<>(cluster, LeaseFeed.WATCH, this);
    }

    @Override
    public void opened(Stream<WatchRequest, WatchResponse> stream) {
        stopChecks();
        listener.opened(stream);
    }

    @Override
    public void received(WatchResponse response) {
        request.setAfter(response.getPosition());
        checkLater();
        listener.received(response);
    }

    private void checkLater() {
        stopChecks();
        timer = cluster.loop.after(QUIET_MAX, this::check);
    }

    private void check() {
        checkLater();
        witness = cluster.tryOpen(LeaseFeed.WATCH, new Stream.Listener<WatchResponse>() {
            @Override
            public void received(WatchResponse response) {
                request.setAfter(response.getPosition());
                if (response.getLeasesCount() > 0) {
                    lasting.expectResponse();
                }
            }

            @Override
            public void ended(TenureException error) {
                // The next check opens another one.
            }
        });
        if (witness != null) {
            witness.send(request.build());
        }
    }

    private void stopChecks() {
        timer.close();
        if (witness != null) {
            witness.close();
        }
    }

    @Override
    public void ended(TenureException error) {
        stopChecks();
        listener.ended(error);
    }

    @Override
    public void close() {
        stopChecks();
        lasting.close();
    }
}
