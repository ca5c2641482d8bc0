// The connections to one member: jetcd's for etcd's API, and one for tenure.v1, because jetcd does not share its channel.
package example;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.ClientBuilder;
import io.etcd.jetcd.api.AuthGrpc;
import io.etcd.jetcd.api.AuthenticateRequest;
import io.etcd.jetcd.api.AuthenticateResponse;
import io.etcd.jetcd.api.WatchGrpc;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.grpc.netty.NettyChannelBuilder;
import io.grpc.stub.MetadataUtils;
import io.grpc.stub.StreamObserver;
import io.netty.handler.ssl.SslContext;
import io.tenure.v1.LeasesGrpc;
import java.net.URI;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.BiConsumer;

final class Member {
    final Client etcd;
    private final ManagedChannel channel;
    private final AuthenticateRequest login;
    private CompletableFuture<String> token;

    /** {@code tls} and {@code login} may be null. */
    Member(URI endpoint, SslContext tls, AuthenticateRequest login, Duration timeout) {
        this.login = login;
        TimeLimit limit = new TimeLimit(timeout);
        ClientBuilder jetcd = Client.builder().endpoints(endpoint).waitForReady(false).interceptor(limit);
        NettyChannelBuilder grpc = NettyChannelBuilder.forAddress(endpoint.getHost(), endpoint.getPort()).intercept(limit);
        if (login != null) {
            jetcd.user(ByteSequence.from(login.getName(), UTF_8)).password(ByteSequence.from(login.getPassword(), UTF_8));
        }
        etcd = jetcd.sslContext(tls).build();
        channel = (tls == null ? grpc.usePlaintext() : grpc.sslContext(tls)).build();
    }

    /** Makes a call of tenure.v1, and returns its first response. */
    <T> CompletableFuture<T> leases(BiConsumer<LeasesGrpc.LeasesStub, StreamObserver<T>> call) {
        return token().thenCompose(current -> {
            Metadata headers = new Metadata();
            headers.put(Metadata.Key.of("hasleader", Metadata.ASCII_STRING_MARSHALLER), "true");
            if (!current.isEmpty()) {
                headers.put(Metadata.Key.of("token", Metadata.ASCII_STRING_MARSHALLER), current);
            }
            Reply<T> reply = new Reply<>(new CompletableFuture<>());
            call.accept(LeasesGrpc.newStub(channel).withInterceptors(MetadataUtils.newAttachHeadersInterceptor(headers)), reply);
            return reply.first();
        }).whenComplete((response, error) -> {
            if (error != null) {
                recover(Status.fromThrowable(error).getCode());
            }
        });
    }

    private synchronized CompletableFuture<String> token() {
        if (login == null) {
            return CompletableFuture.completedFuture("");
        }
        if (token == null || token.isCompletedExceptionally()) {
            Reply<AuthenticateResponse> reply = new Reply<>(new CompletableFuture<>());
            AuthGrpc.newStub(channel).authenticate(login, reply);
            token = reply.first().thenApply(AuthenticateResponse::getToken);
        }
        return token;
    }

    private synchronized void recover(Status.Code code) {
        if (code == Status.Code.UNAUTHENTICATED) {
            token = null;
        } else if (code == Status.Code.UNAVAILABLE) {
            // gRPC's pause before it connects again can be longer than a TTL.
            channel.resetConnectBackoff();
        }
    }

    void close() {
        etcd.close();
        channel.shutdownNow();
    }

    /** jetcd sets no deadlines, so calls to a member that hangs would never end. */
    private record TimeLimit(Duration timeout) implements ClientInterceptor {
        @Override
        public <Q, R> ClientCall<Q, R> interceptCall(MethodDescriptor<Q, R> method, CallOptions options, Channel next) {
            boolean isWatch = WatchGrpc.SERVICE_NAME.equals(method.getServiceName());
            return next.newCall(method, isWatch ? options : options.withDeadlineAfter(timeout.toNanos(), TimeUnit.NANOSECONDS));
        }
    }

    private record Reply<T>(CompletableFuture<T> first) implements StreamObserver<T> {
        @Override
        public void onNext(T response) {
            first.complete(response);
        }

        @Override
        public void onError(Throwable error) {
            first.completeExceptionally(error);
        }

        @Override
        public void onCompleted() {
            onError(Status.UNAVAILABLE.withDescription("the stream ended without a response").asException());
        }
    }
}
