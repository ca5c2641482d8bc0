package io.tenure.internal.net;

import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.UnavailableException;
import io.tenure.etcd.AuthenticateRequest;
import io.tenure.etcd.AuthenticateResponse;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/** The token that all calls and streams of a client share. */
public final class Login {
    static final Rpc<AuthenticateRequest, AuthenticateResponse> AUTHENTICATE = Rpc.unary(
            "etcdserverpb.Auth/Authenticate", AuthenticateRequest.getDefaultInstance(), AuthenticateResponse.getDefaultInstance());

    /** A password costs the server much CPU time, so a wrong one is not sent for each call. */
    private static final long REFUSAL_PAUSE = SECOND;

    private final AuthenticateRequest request;
    private CompletableFuture<Void> latest = Futures.done();
    private long validUntil;
    private String token = "";

    /** The user is empty for a client without a password. */
    public Login(String user, String password) {
        request = AuthenticateRequest.newBuilder().setName(user).setPassword(password).build();
    }

    boolean hasPassword() {
        return !request.getName().isEmpty();
    }

    /** Is empty without a login. */
    String token() {
        return token;
    }

    /** Logs in, unless that is done or in progress. */
    CompletableFuture<Void> ensure(Function<AuthenticateRequest, CompletableFuture<AuthenticateResponse>> send) {
        if (hasPassword() && Clock.now() > validUntil) {
            validUntil = Long.MAX_VALUE;
            token = "";
            latest = Futures.recover(send.apply(request).thenAccept(response -> token = response.getToken()), RuntimeException.class, e -> {
                if (Errors.isAuthDisabled(e)) {
                    return Futures.done();
                }
                validUntil = e instanceof UnavailableException ? 0 : Clock.now() + REFUSAL_PAUSE;
                throw e;
            });
        }
        return latest;
    }

    /** Makes the next call log in, even if a login seems to be in progress. */
    void reset() {
        validUntil = 0;
    }

    /** Makes the next call log in again, unless another one has done so since it got this token. */
    void expire(String refused) {
        if (refused.equals(token) && latest.isDone() && !latest.isCompletedExceptionally()) {
            validUntil = 0;
        }
    }
}
