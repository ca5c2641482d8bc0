package io.tenure.internal.net;

import io.grpc.ClientCall;
import io.grpc.Metadata;
import io.grpc.Status;
import io.tenure.Subscription;
import io.tenure.TenureException;
import io.tenure.internal.runtime.Loop;

/** One call of gRPC. Its listener runs on the client's event loop, and never within a method of this class. */
public final class Stream<Q, R> implements Subscription {
    /** Gets nothing after the stream is closed. */
    public interface Listener<R> {
        void received(R response);

        /** A stream that the server ends without an error counts as unavailable. */
        void ended(TenureException error);
    }

    static final Metadata.Key<String> HEARTBEATS = Metadata.Key.of("tenure-heartbeats", Metadata.ASCII_STRING_MARSHALLER);

    private static final Metadata.Key<String> TOKEN = Metadata.Key.of("token", Metadata.ASCII_STRING_MARSHALLER);
    private static final Metadata.Key<String> HAS_LEADER = Metadata.Key.of("hasleader", Metadata.ASCII_STRING_MARSHALLER);
    private static final Metadata.Key<String> CAPABILITIES = Metadata.Key.of("tenure-capabilities", Metadata.ASCII_STRING_MARSHALLER);

    final Inflow inflow;

    private final Connection connection;
    private final ClientCall<Q, R> call;
    private final boolean hasOneRequest;
    private final Login login;
    private final String token;
    private boolean hasHeartbeats;
    private boolean isClosed;

    Stream(Loop loop, Login login, Rpc<Q, R> rpc, Connection connection, Listener<R> listener) {
        this.connection = connection;
        this.login = login;
        inflow = new Inflow(connection);
        call = connection.channel.newCall(rpc.method, inflow.addTo(rpc.options));
        token = login.token();
        hasOneRequest = rpc.method.getType().clientSendsOneMessage();
        boolean hasOneResponse = rpc.method.getType().serverSendsOneMessage();
        Metadata headers = new Metadata();
        headers.put(CAPABILITIES, "refused-renewals,lock-wait");
        headers.merge(rpc.headers);
        if (!token.isEmpty()) {
            headers.put(TOKEN, token);
        }
        if (!hasOneResponse) {
            // A member without a leader then ends the stream, instead of going silent.
            headers.put(HAS_LEADER, "true");
        }
        call.start(new ClientCall.Listener<R>() {
            @Override
            public void onHeaders(Metadata received) {
                connection.receipts.note(received);
                hasHeartbeats = received.containsKey(HEARTBEATS);
            }

            @Override
            public void onMessage(R response) {
                loop.execute(() -> {
                    if (!isClosed) {
                        isClosed = hasOneResponse;
                        if (!hasOneResponse) {
                            call.request(1);
                        }
                        listener.received(response);
                    }
                });
            }

            @Override
            public void onClose(Status status, Metadata trailers) {
                loop.execute(() -> {
                    if (!isClosed) {
                        isClosed = true;
                        listener.ended(errorOf(status, trailers));
                    }
                });
            }
        }, headers);
        call.request(hasOneResponse ? 2 : 16);
    }

    public void send(Q request) {
        if (!isClosed) {
            call.sendMessage(request);
            if (hasOneRequest) {
                call.halfClose();
            }
        }
    }

    /** Says whether the server sends heartbeats. That is known from the first response on. */
    public boolean hasHeartbeats() {
        return hasHeartbeats;
    }

    /** Says whether a large message is arriving on this stream, or ahead of it. */
    boolean isDelayed() {
        return inflow.isArriving() || connection.isCongested();
    }

    /** Returns why the server has cancelled a watch on this stream. If it is unavailable, a new stream may succeed. */
    public TenureException errorOfWatch(String reason) {
        return errorOf(Errors.ofCancelledWatch(reason), new Metadata());
    }

    private TenureException errorOf(Status status, Metadata trailers) {
        // A client with a certificate has no token, but must also open its streams again when authentication is enabled.
        if (Errors.needsLogin(status, trailers) && (login.hasPassword() || status.getCode() == Status.Code.UNAVAILABLE)) {
            login.expire(token);
            return new Errors.TokenRefused(String.valueOf(status.getDescription()));
        }
        return Errors.of(status, trailers);
    }

    @Override
    public void close() {
        if (!isClosed) {
            isClosed = true;
            call.cancel("the client no longer needs the stream", null);
        }
    }
}
