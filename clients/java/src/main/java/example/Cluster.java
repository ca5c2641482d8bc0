// Connects to all members, and sends a request to the others if one fails or hangs.
package example;

import example.TenureException.Kind;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.api.AuthenticateRequest;
import io.grpc.stub.StreamObserver;
import io.netty.handler.ssl.SslContext;
import io.tenure.v1.LeasesGrpc;
import java.net.URI;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.function.BiConsumer;
import java.util.function.Function;
import java.util.stream.Stream;

public final class Cluster implements AutoCloseable {
    private static final Duration PATIENCE = Duration.ofMillis(500);

    private final List<URI> endpoints;
    private final List<Member> members;
    private final Duration timeout;
    private volatile Member preferred;

    /** Each endpoint is http://HOST:PORT or https://HOST:PORT. */
    public static Builder at(String... endpoints) {
        return new Builder(endpoints);
    }

    private Cluster(Builder options) {
        endpoints = options.endpoints;
        timeout = options.timeout;
        members = endpoints.stream().map(endpoint -> new Member(endpoint, options.tls, options.login, timeout)).toList();
        preferred = members.get(0);
    }

    /** jetcd's client for the member that answered last. Do not close it. */
    public Client etcd() {
        return preferred.etcd;
    }

    /** Makes a call of tenure.v1, and returns its first response. The request must be safe to repeat. */
    public <T> T leases(BiConsumer<LeasesGrpc.LeasesStub, StreamObserver<T>> request) throws InterruptedException {
        return call(member -> member.leases(request));
    }

    <T> T call(Function<Member, CompletableFuture<T>> request) throws InterruptedException {
        return call(PATIENCE, System.nanoTime() + timeout.toNanos(), request);
    }

    /** Asks the preferred member, and after {@code patience} all members, until one answers or the clock reaches {@code end}. */
    <T> T call(Duration patience, long end, Function<Member, CompletableFuture<T>> request) throws InterruptedException {
        record Answer<V>(Member member, V response, Throwable error) {}
        // Has at most one entry for each member.
        BlockingQueue<Answer<T>> answers = new LinkedBlockingQueue<>();
        Set<Member> asked = new HashSet<>();
        TenureException failure = null;
        for (List<Member> round = List.of(preferred); end - System.nanoTime() > 0; round = members) {
            for (Member member : round) {
                if (asked.add(member)) {
                    request.apply(member).whenComplete((response, error) -> answers.add(new Answer<>(member, response, error)));
                }
            }
            long roundEnd = System.nanoTime() + Math.min(patience.toNanos(), end - System.nanoTime());
            Answer<T> answer;
            while ((answer = answers.poll(roundEnd - System.nanoTime(), TimeUnit.NANOSECONDS)) != null) {
                if (answer.error() == null) {
                    preferred = answer.member();
                    return answer.response();
                }
                asked.remove(answer.member());
                failure = TenureException.of(answer.error());
                if (failure.kind() != Kind.UNREACHABLE) {
                    throw failure;
                }
                if (round != members) {
                    break;
                }
            }
        }
        String message = "no answer from " + endpoints + (failure == null ? "" : " (" + failure.getMessage() + ")");
        throw new TenureException(Kind.UNREACHABLE, message + ". Check the endpoints, TLS and `tenure status`", failure);
    }

    /** Close locks and sessions first. Otherwise, they are lost at their deadline. */
    @Override
    public void close() {
        members.forEach(Member::close);
    }

    public static final class Builder {
        private final List<URI> endpoints;
        private SslContext tls;
        private AuthenticateRequest login;
        private Duration timeout = Duration.ofSeconds(5);

        private Builder(String... endpoints) {
            if (endpoints.length == 0) {
                throw new IllegalArgumentException("name at least one endpoint, such as http://127.0.0.1:2379");
            }
            for (String endpoint : endpoints) {
                if (!endpoint.matches("https?://[^/]+:[0-9]{1,5}/?") || URI.create(endpoint).getHost() == null) {
                    throw new IllegalArgumentException("an endpoint must be http://HOST:PORT or https://HOST:PORT, not " + endpoint);
                }
            }
            this.endpoints = Stream.of(endpoints).map(URI::create).toList();
        }

        /** Build the context with {@code GrpcSslContexts.forClient()}. It needs a key manager only for a client certificate. */
        public Builder tls(SslContext context) {
            tls = Objects.requireNonNull(context, "context");
            return this;
        }

        /**
         * Logging in fails with REFUSED while authentication is disabled. A lock needs readwrite permission on the prefix NAME/. The
         * reason for a break also needs read permission on the prefix NAME.
         */
        public Builder login(String user, String password) {
            login = AuthenticateRequest.newBuilder().setName(user).setPassword(password).build();
            return this;
        }

        /** The time limit for a request. */
        public Builder timeout(Duration limit) {
            if (limit.isNegative() || limit.isZero()) {
                throw new IllegalArgumentException("the timeout must be positive, not " + limit);
            }
            timeout = limit;
            return this;
        }

        /** The first request opens the connections. */
        public Cluster build() {
            for (URI endpoint : endpoints) {
                if (endpoint.getScheme().equals("https") != (tls != null)) {
                    throw new IllegalArgumentException(endpoint + ": use https:// with tls(), and http:// without it");
                }
            }
            return new Cluster(this);
        }
    }
}
