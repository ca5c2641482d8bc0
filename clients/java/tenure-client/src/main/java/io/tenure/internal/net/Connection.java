package io.tenure.internal.net;

import com.google.protobuf.ByteString;
import com.google.protobuf.MessageLite;
import io.grpc.ManagedChannel;
import io.grpc.netty.NettyChannelBuilder;
import io.netty.channel.socket.nio.NioSocketChannel;
import io.netty.handler.codec.http2.Http2ConnectionHandler;
import io.tenure.TenureException;
import io.tenure.UnavailableException;
import io.tenure.UnsupportedException;
import io.tenure.etcd.RangeRequest;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import io.tenure.internal.runtime.Program;
import io.tenure.v1.ListRequest;
import java.net.InetSocketAddress;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.jspecify.annotations.Nullable;

/** One connection to a member. It is never used again after it breaks, so the pauses of gRPC between attempts do not apply. */
public final class Connection {
    /** For each method. Each caller of a lock may need a stream, and so may each TTL, because the server delays renewals by their TTLs. */
    static final int IDLE_STREAMS_MAX = 32;

    /** A stream is not reused after this much data. By default, nginx resets it after 1 MiB. */
    private static final int STREAM_BYTES_MAX = 512 << 10;
    /** gRPC adds these to each message. */
    private static final int PREFIX_BYTES = 5;
    private static final ListRequest PROBE = ListRequest.newBuilder().addIds(Long.MAX_VALUE).build();
    private static final RangeRequest ETCD_PROBE = RangeRequest.newBuilder().setKey(ByteString.copyFromUtf8("health")).build();

    public final TxnStreams transactions;

    final Endpoint endpoint;
    final ManagedChannel channel;
    /** Tells a busy connection from a silent one. */
    long answerCount;

    private final Loop loop;
    private final Login login;
    private final Map<Rpc<?, ?>, Deque<Exchange<?, ?>>> idle = new HashMap<>();
    private volatile @Nullable NioSocketChannel socket;

    /** Blocks, to resolve the name and read the certificates. */
    Connection(Loop loop, Login login, Endpoint endpoint, int attempt) {
        this.loop = loop;
        this.login = login;
        this.endpoint = endpoint;
        transactions = new TxnStreams(loop, this);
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
                .userAgent("tenure-java (" + Program.name() + ")");
        channel = (endpoint.tls == null ? builder.usePlaintext() : builder.sslContext(endpoint.tls.context(loop.log))).build();
    }

    public <Q, R> Stream<Q, R> open(Rpc<Q, R> rpc, Stream.Listener<R> listener) {
        return new Stream<>(loop, login, rpc, channel.newCall(rpc.method, rpc.options), listener);
    }

    /** Returns the response to a request. For a method that answers each message of a stream, it uses an idle stream or a new one. */
    public <Q, R> CompletableFuture<R> send(Rpc<Q, R> rpc, Q request, long timeout) {
        Deque<Exchange<?, ?>> pool = poolOf(rpc);
        @SuppressWarnings("unchecked") // Each pool has the streams of one method.
        Exchange<Q, R> exchange = pool.isEmpty() ? new Exchange<>(rpc, pool) : (Exchange<Q, R>) pool.pop();
        return exchange.send(request, timeout);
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

    /** Makes later messages use new streams, which have the current token. */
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
        final Stream<Q, R> stream;
        final Deque<Exchange<?, ?>> pool;
        final boolean isReusable;
        CompletableFuture<R> response = new CompletableFuture<>();
        long sentBytes;

        Exchange(Rpc<Q, R> rpc, Deque<Exchange<?, ?>> pool) {
            this.pool = pool;
            isReusable = !rpc.method.getType().clientSendsOneMessage();
            stream = open(rpc, this);
        }

        CompletableFuture<R> send(Q request, long timeout) {
            response = new CompletableFuture<>();
            sentBytes += PREFIX_BYTES + ((MessageLite) request).getSerializedSize();
            stream.send(request);
            loop.unless(response, timeout, () -> {
                stream.close();
                response.completeExceptionally(new UnavailableException("no answer in time"));
            });
            return response;
        }

        @Override
        public void received(R answer) {
            answerCount++;
            if (isReusable && sentBytes < STREAM_BYTES_MAX && pool.size() < IDLE_STREAMS_MAX && !channel.isShutdown()) {
                pool.push(this);
            } else {
                stream.close();
            }
            response.complete(answer);
        }

        @Override
        public void ended(TenureException error) {
            if (!Errors.isUnanswered(error)) {
                answerCount++;
            }
            if (isReusable) {
                // They may have the same token. Each would cost an attempt and a pause.
                closeIdleStreams();
            }
            response.completeExceptionally(error);
        }
    }
}
