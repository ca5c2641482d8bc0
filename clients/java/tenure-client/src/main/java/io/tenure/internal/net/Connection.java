package io.tenure.internal.net;

import static java.util.Objects.requireNonNull;

import com.google.protobuf.ByteString;
import com.google.protobuf.MessageLite;
import io.grpc.ManagedChannel;
import io.grpc.netty.NettyChannelBuilder;
import io.netty.channel.socket.nio.NioSocketChannel;
import io.netty.handler.codec.http2.Http2ConnectionHandler;
import io.tenure.TenureException;
import io.tenure.UnsupportedException;
import io.tenure.etcd.RangeRequest;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import io.tenure.internal.runtime.Program;
import io.tenure.v1.ListRequest;
import java.net.InetSocketAddress;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.jspecify.annotations.Nullable;

/** One connection to a member. It is never used again after it breaks, so the pauses of gRPC between attempts do not apply. */
public final class Connection {
    /** Per RPC method. Each caller of a lock may need a stream. So may each TTL: how long the server delays a renewal depends on it. */
    static final int IDLE_STREAMS_MAX = 32;

    /** A stream is not reused after this much data. By default, nginx resets it after 1 MiB. */
    private static final int STREAM_BYTES_MAX = 512 << 10;
    /** gRPC adds these to each message. */
    private static final int PREFIX_BYTES = 5;
    /** A proxy for HTTP/2 does not pass this setting on, so it shows the server that none is in between. See {@link TxnStreams}. */
    private static final int DIRECT_HEADER_LIST_BYTES = 65_521;
    static final ListRequest PROBE = ListRequest.newBuilder().addIds(Long.MAX_VALUE).build();
    private static final RangeRequest ETCD_PROBE = RangeRequest.newBuilder().setKey(ByteString.copyFromUtf8("health")).build();

    public final TxnStreams transactions;

    final Endpoint endpoint;
    final ManagedChannel channel;
    /** Tracks whether the member supports write IDs, which keep a retried write from being applied twice. */
    final Receipts receipts;
    /** Tells a busy connection from a silent one. */
    long answerCount;
    /** When the latest request was sent that has an answer. Earlier ones without an answer were overtaken. */
    long answeredUpTo;
    /** When data last arrived from the member. */
    long heardAt;
    long congestedUntil;

    private final Loop loop;
    private final Login login;
    private final Map<Rpc<?, ?>, Deque<Exchange<?, ?>>> idle = new HashMap<>();
    private final Set<Transfer<?>> unanswered = new HashSet<>();
    private @Nullable List<Transfer<?>> recorded;
    private volatile @Nullable NioSocketChannel socket;

    /** Blocks, to resolve the name and read the certificates. */
    Connection(Loop loop, Login login, Endpoint endpoint, int attempt) {
        this.loop = loop;
        this.login = login;
        this.endpoint = endpoint;
        transactions = new TxnStreams(loop, this);
        receipts = new Receipts(this);
        NettyChannelBuilder builder = NettyChannelBuilder.forAddress(endpoint.resolve(attempt))
                .overrideAuthority(endpoint.toString())
                .eventLoopGroup(loop.netty)
                .channelFactory(() -> socket = new NioSocketChannel(), InetSocketAddress.class)
                .directExecutor()
                .offloadExecutor(Runnable::run)
                .disableRetry()
                // From 30 days on, gRPC keeps idle connections, and needs no timer for each call.
                .idleTimeout(30, TimeUnit.DAYS)
                // With a fixed window, gRPC sends no pings to measure the bandwidth.
                .flowControlWindow(4 << 20)
                .maxInboundMessageSize(Integer.MAX_VALUE)
                .maxInboundMetadataSize(DIRECT_HEADER_LIST_BYTES)
                .userAgent("tenure-java (" + Program.name() + ")");
        channel = (endpoint.tls == null ? builder.usePlaintext() : builder.sslContext(endpoint.tls.context(loop.log))).build();
    }

    public <Q, R> Stream<Q, R> open(Rpc<Q, R> rpc, Stream.Listener<R> listener) {
        return new Stream<>(loop, login, rpc, this, listener);
    }

    /** Returns the response to a request. For a method that answers each message of a stream, it uses an idle stream or a new one. */
    public <Q, R> CompletableFuture<R> send(Rpc<Q, R> rpc, Q request, long timeout) {
        Deque<Exchange<?, ?>> pool = idle.get(rpc);
        @SuppressWarnings("unchecked") // Each pool has the streams of one method.
        Exchange<Q, R> exchange = pool == null || pool.isEmpty() ? new Exchange<>(rpc) : (Exchange<Q, R>) pool.pop();
        return exchange.send(request, timeout);
    }

    /** Starts an attempt, and adds the requests that it sends at once to a list. */
    <T> CompletableFuture<T> start(Attempt<T> attempt, List<Transfer<?>> transfers) {
        recorded = transfers;
        try {
            return attempt.send(this);
        } finally {
            recorded = null;
        }
    }

    /** Says whether a message is arriving slowly. Other responses may be queued behind it. */
    boolean isCongested() {
        return Clock.now() < congestedUntil;
    }

    /** Says whether closing it could cut off a message that is on its way. */
    boolean isTransferring() {
        return isCongested()
                || unanswered.stream().anyMatch(each -> each.isInTransit() || Clock.now() - each.sentAt < CallTimeouts.HEDGE_DELAY);
    }

    /** Makes a linearizable read that needs no permission. */
    CompletableFuture<Void> probe(long timeout) {
        return Futures.recover(Futures.withoutValue(send(Rpc.LIST, PROBE, timeout)), UnsupportedException.class, isEtcd -> {
            // etcd checks the permission only after it has asked the quorum.
            return Errors.ignoreDenial(send(Rpc.RANGE, ETCD_PROBE, timeout));
        });
    }

    /** Returns how many open calls and streams the server or proxy allows, or 0 without a connection. gRPC has no method for this. */
    int streamLimit() {
        Http2ConnectionHandler http2 = socket == null ? null : socket.pipeline().get(Http2ConnectionHandler.class);
        return http2 == null ? 0 : http2.connection().local().maxActiveStreams();
    }

    boolean hasIdleStream(Rpc<?, ?> rpc) {
        return !poolOf(rpc).isEmpty();
    }

    /** Makes later messages use new streams, which have the current auth token. */
    public void closeIdleStreams() {
        idle.keySet().forEach(this::closeIdleStreams);
    }

    void closeIdleStreams(Rpc<?, ?> rpc) {
        Deque<Exchange<?, ?>> pool = poolOf(rpc);
        pool.forEach(exchange -> exchange.stream.close());
        pool.clear();
    }

    private Deque<Exchange<?, ?>> poolOf(Rpc<?, ?> rpc) {
        return idle.computeIfAbsent(rpc, key -> new ArrayDeque<>());
    }

    /** A call or stream with at most one unanswered request. */
    private final class Exchange<Q, R> implements Stream.Listener<R> {
        final Rpc<Q, R> rpc;
        final Stream<Q, R> stream;
        final boolean isReusable;
        @Nullable Transfer<R> latest;
        long sentBytes;
        boolean wasAnswered;

        Exchange(Rpc<Q, R> rpc) {
            this.rpc = rpc;
            isReusable = !rpc.method.getType().clientSendsOneMessage();
            stream = open(rpc, this);
        }

        CompletableFuture<R> send(Q request, long timeout) {
            int bytes = PREFIX_BYTES + ((MessageLite) request).getSerializedSize();
            // A small request is cheap to repeat, so it does not wait for large ones.
            long bytesAhead = bytes < Transfer.BYTES_PER_SECOND ? 0 : unanswered.stream().mapToLong(each -> each.bytes).sum();
            Transfer<R> transfer = new Transfer<>(stream, bytes, bytesAhead);
            latest = transfer;
            sentBytes += bytes;
            unanswered.add(transfer);
            if (recorded != null) {
                recorded.add(transfer);
            }
            stream.send(request);
            loop.unless(transfer.response, timeout, transfer::abandon);
            return transfer.response.whenComplete((response, error) -> unanswered.remove(transfer));
        }

        @Override
        public void received(R answer) {
            wasAnswered = true;
            countAnswer();
            if (isReusable && sentBytes < STREAM_BYTES_MAX && poolOf(rpc).size() < IDLE_STREAMS_MAX && !channel.isShutdown()) {
                poolOf(rpc).push(this);
            } else {
                stream.close();
            }
            requireNonNull(latest).response.complete(answer);
        }

        private void countAnswer() {
            heardAt = Clock.now();
            // A member whose disk hangs still reports its status.
            if (!rpc.equals(Receipts.STATUS) && !rpc.equals(Rpc.UPGRADE_STATUS)) {
                answerCount++;
                answeredUpTo = Math.max(answeredUpTo, requireNonNull(latest).sentAt);
            }
        }

        @Override
        public void ended(TenureException error) {
            if (Errors.isFromWorkingMember(error)) {
                countAnswer();
            }
            // Open streams can outlast their token, so its refusal for a new stream says nothing about them.
            if (isReusable && (wasAnswered || !(error instanceof Errors.TokenRefused))) {
                // The idle streams may have the same invalid auth token. Each would cost a failed attempt and a pause.
                closeIdleStreams();
            }
            requireNonNull(latest).response.completeExceptionally(error);
        }
    }
}
