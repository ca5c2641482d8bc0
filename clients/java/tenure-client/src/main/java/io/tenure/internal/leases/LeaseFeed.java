package io.tenure.internal.leases;

import com.google.protobuf.ByteString;
import io.tenure.LeaseListener;
import io.tenure.TenureException;
import io.tenure.UnavailableException;
import io.tenure.Watch;
import io.tenure.internal.net.Cluster;
import io.tenure.internal.net.ResumableStream;
import io.tenure.internal.net.Rpc;
import io.tenure.internal.net.Stream;
import io.tenure.internal.runtime.Feed;
import io.tenure.v1.WatchRequest;
import io.tenure.v1.WatchResponse;
import java.util.concurrent.CompletableFuture;

/** A watch of the lease table for a listener of the program. */
public final class LeaseFeed implements ResumableStream.Listener<WatchRequest, WatchResponse> {
    public static final Rpc<WatchRequest, WatchResponse> WATCH =
            Rpc.serverStream("tenure.v1.Leases/Watch", WatchRequest.getDefaultInstance(), WatchResponse.getDefaultInstance())
                    .withHeartbeats();

    private final WatchRequest.Builder request;
    private final LeaseListener listener;
    private final Feed feed;
    private final CompletableFuture<Watch> started = new CompletableFuture<>();
    private boolean hasGap;

    private LeaseFeed(Cluster cluster, ByteString keyPrefix, LeaseListener listener) {
        this.listener = listener;
        request = WatchRequest.newBuilder().setKeyPrefix(keyPrefix);
        feed = new Feed(cluster.loop, "the watch of leases", self -> new ResumableStream<>(cluster, WATCH, this));
        cluster.loop.unless(started, cluster.timeout, () -> ended(new UnavailableException("the watch did not start in time; try again")));
    }

    /** Completes with the first response. From then on, the watch misses nothing without saying so. */
    public static CompletableFuture<Watch> start(Cluster cluster, ByteString keyPrefix, LeaseListener listener) {
        return cluster.ping().thenCompose(endpoint -> new LeaseFeed(cluster, keyPrefix, listener).started);
    }

    @Override
    public boolean movesWithoutLoss() {
        return false;
    }

    @Override
    public void opened(Stream<WatchRequest, WatchResponse> stream) {
        hasGap = started.isDone();
        stream.send(request.build());
    }

    @Override
    public void received(WatchResponse response) {
        request.setAfter(response.getPosition());
        if (hasGap || response.getHistoryLost()) {
            hasGap = false;
            feed.add(0, () -> listener.missedChanges(response.getHistoryLost()));
        }
        response.getLeasesList().forEach(lease -> feed.add(lease.getSerializedSize(), () -> listener.changed(new LeaseView(lease))));
        started.complete(feed);
    }

    @Override
    public void ended(TenureException error) {
        if (started.completeExceptionally(error)) {
            feed.close();
        } else {
            feed.fail(error);
        }
    }
}
