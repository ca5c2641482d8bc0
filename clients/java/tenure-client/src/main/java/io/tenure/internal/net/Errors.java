package io.tenure.internal.net;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.protobuf.ByteString;
import io.grpc.Metadata;
import io.grpc.Status;
import io.netty.handler.codec.DecoderException;
import io.netty.handler.ssl.NotSslRecordException;
import io.tenure.CompactedException;
import io.tenure.InvalidArgumentException;
import io.tenure.LockTimeoutException;
import io.tenure.NotFoundException;
import io.tenure.PermissionException;
import io.tenure.StoreFullException;
import io.tenure.TenureException;
import io.tenure.UnavailableException;
import io.tenure.UnknownOutcomeException;
import io.tenure.UnsupportedException;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Futures;
import io.tenure.v1.Refusal;
import java.util.concurrent.CompletableFuture;
import java.util.regex.Pattern;
import javax.net.ssl.SSLException;

/** Turns the errors of gRPC and of the server into exceptions. No other file reads their messages. */
public final class Errors {
    private static final Metadata.Key<byte[]> MISSING_PERMISSION =
            Metadata.Key.of("tenure-missing-permission-bin", Metadata.BINARY_BYTE_MARSHALLER);
    private static final Metadata.Key<String> REASON = Metadata.Key.of("tenure-reason", Metadata.ASCII_STRING_MARSHALLER);
    private static final Pattern NEEDS_LOGIN =
            Pattern.compile("etcdserver: (invalid auth token|user name is empty|revision of auth store is old)");
    private static final Pattern DECLINED = Pattern.compile("etcdserver: (too many requests|rpc not supported for learner)");
    private static final String STALLED = "there is no connection available";
    private static final String LOCKS_WAIT = "LOCKS_WAIT";
    private static final String WRITE_ID_OUTDATED = "WRITE_ID_OUTDATED";
    private static final String AUTH_WAS_ENABLED = "AUTH_WAS_ENABLED";

    /** The member has certainly not executed the request, so even a write may be repeated. */
    static class Declined extends UnavailableException {
        private static final long serialVersionUID = 1L;

        Declined(String message) {
            super(message);
        }
    }

    /** The member works, but the client must log in again. */
    static final class TokenRefused extends Declined {
        private static final long serialVersionUID = 1L;

        TokenRefused(String message) {
            super(message);
        }
    }

    /** The member cannot serve any call. */
    private static final class Stalled extends Declined {
        private static final long serialVersionUID = 1L;

        Stalled(String message) {
            super(message);
        }
    }

    /** The login is missing or wrong. This says nothing about permissions. */
    private static final class LoginFailed extends PermissionException {
        private static final long serialVersionUID = 1L;

        LoginFailed(String message) {
            super(message);
        }
    }

    /** The cluster was just restored. Each lock counts as held, because its holder may be missing from the backup. */
    private static final class LocksWait extends LockTimeoutException {
        private static final long serialVersionUID = 1L;

        LocksWait(String message) {
            super(message);
        }
    }

    /** This attempt did nothing. The cluster cannot tell whether it has applied another one with the same ID. */
    private static final class WriteIdOutdated extends TenureException {
        private static final long serialVersionUID = 1L;

        WriteIdOutdated(String message) {
            super(message);
        }
    }

    private Errors() {}

    /** Says whether a member may still apply a request that has failed in this way. */
    static boolean isUnanswered(RuntimeException error) {
        return error instanceof UnavailableException && !(error instanceof Declined);
    }

    /** Says whether the error comes from a member that can serve calls. */
    static boolean isFromWorkingMember(RuntimeException error) {
        return !isUnanswered(error) && !(error instanceof Stalled);
    }

    static boolean isWriteIdOutdated(RuntimeException error) {
        return error instanceof WriteIdOutdated;
    }

    /** Says whether an error holds for all attempts with the same write ID. Members check permissions and limits for each attempt. */
    static boolean isOutcomeOfWrite(RuntimeException error) {
        return error instanceof NotFoundException || error instanceof StoreFullException;
    }

    static UnknownOutcomeException unknownOutcome(Endpoint endpoint, RuntimeException cause) {
        return new UnknownOutcomeException(
                "a write to " + endpoint + " may or may not have been applied (" + cause.getMessage() + "); read before you repeat it");
    }

    static boolean needsLogin(Status status, Metadata trailers) {
        return NEEDS_LOGIN.matcher(String.valueOf(status.getDescription())).lookingAt()
                || reason(status, trailers).equals(AUTH_WAS_ENABLED);
    }

    /** Returns the cause of one of Tenure's own errors, or the empty string. */
    private static String reason(Status status, Metadata trailers) {
        String reason = trailers.get(REASON);
        if (reason != null) {
            return reason;
        }
        // During a rolling upgrade, members of a24bf995 send only the message.
        String message = String.valueOf(status.getDescription());
        if (message.startsWith("tenure: no new locks for another ")) {
            return LOCKS_WAIT;
        } else if (message.equals("tenure: the write ID is out of date")) {
            return WRITE_ID_OUTDATED;
        }
        return message.equals("tenure: authentication was enabled") ? AUTH_WAS_ENABLED : "";
    }

    /** Says whether the user lacks a permission. */
    public static boolean isDenied(RuntimeException error) {
        return error instanceof PermissionException && !(error instanceof LoginFailed);
    }

    /** Counts a missing permission as success, but not a failed login. */
    public static CompletableFuture<Void> ignoreDenial(CompletableFuture<?> call) {
        return Futures.recover(Futures.withoutValue(call), PermissionException.class,
                error -> isDenied(error) ? Futures.done() : Futures.failed(error));
    }

    public static boolean isOverload(RuntimeException error) {
        return String.valueOf(error.getMessage()).startsWith("etcdserver: too many requests");
    }

    static boolean isAuthDisabled(RuntimeException error) {
        return "etcdserver: authentication is not enabled".equals(error.getMessage());
    }

    /** Says whether a response has exceeded the limit of {@link Rpc#withResponseLimit}. */
    public static boolean isResponseTooLarge(RuntimeException error) {
        return String.valueOf(error.getMessage()).startsWith("gRPC message exceeds maximum size");
    }

    /** Says whether the cluster grants no new locks yet, because it was just restored. */
    public static boolean isLockWait(RuntimeException error) {
        return error instanceof LocksWait;
    }

    public static boolean isLeaseInUse(RuntimeException error) {
        return "etcdserver: lease already exists".equals(error.getMessage());
    }

    public static boolean isLeaseMissing(RuntimeException error) {
        return "etcdserver: requested lease not found".equals(error.getMessage());
    }

    /** A response of another cluster says nothing about the leases and revisions of this one. */
    public static void checkCluster(long expected, long actual) {
        if (expected != actual) {
            throw new Declined("the member belongs to another cluster than the lease");
        }
    }

    /** Servers write the reason for the end of a watch as Go prints errors: "rpc error: code = PermissionDenied desc = MESSAGE". */
    static Status ofCancelledWatch(String reason) {
        String message = reason.replaceFirst("^.*? desc = ", "");
        return (message.contains("permission denied") ? Status.PERMISSION_DENIED : Status.UNAVAILABLE).withDescription(message);
    }

    public static TenureException of(Refusal refusal, ByteString resource) {
        if (refusal.getReason().equals("RESOURCE_HELD")) {
            String holder = refusal.getHeldBy().getHolder();
            return heldBy(holder.isEmpty() ? "someone else" : Arguments.quote(holder), resource);
        }
        return of(Status.fromCodeValue(refusal.getCode()).withDescription(refusal.getMessage()), new Metadata());
    }

    public static LockTimeoutException heldBy(String holder, ByteString name) {
        return new LockTimeoutException(holder + " holds " + Arguments.quote(name) + "; wait longer, or try again later");
    }

    static TenureException of(Status status, Metadata trailers) {
        String message = describe(status);
        String reason = reason(status, trailers);
        if (message.equals(STALLED)) {
            return new Stalled(message);
        } else if (DECLINED.matcher(message).lookingAt()) {
            return new Declined(message);
        } else if (reason.equals(LOCKS_WAIT)) {
            return new LocksWait(message + "; wait longer, or try again later");
        } else if (reason.equals(WRITE_ID_OUTDATED)) {
            return new WriteIdOutdated(message);
        } else if (needsLogin(status, trailers)) {
            return new LoginFailed("the cluster needs a login; set a user and a password, or a client certificate");
        } else if (message.startsWith("etcdserver: authentication failed")) {
            return new LoginFailed("the login has failed; check the user and the password");
        } else if (message.endsWith("required revision has been compacted")) {
            return new CompactedException(message + "; read the keys again");
        } else if (message.equals("etcdserver: request is too large") || message.contains("larger than max")) {
            return new InvalidArgumentException(message + "; send less data, or raise --max-request-bytes");
        } else if (message.startsWith("etcdserver: too many operations")) {
            return new InvalidArgumentException(message + "; split the transaction, or raise --max-txn-ops");
        }
        switch (status.getCode()) {
            case OK:
            case UNAVAILABLE:
            case DEADLINE_EXCEEDED:
            case CANCELLED:
            case INTERNAL:
            case UNKNOWN:
                return new UnavailableException(message);
            case PERMISSION_DENIED:
            case UNAUTHENTICATED:
                byte[] missing = trailers.get(MISSING_PERMISSION);
                String need = missing == null ? "" : ": the user needs " + new String(missing, UTF_8);
                return new PermissionException(message + need + "; check the roles of the user with `tenure user get`. "
                        + "`tenure role allow` grants all that a lock, an election, a service, a set or web sessions need");
            case INVALID_ARGUMENT:
            case OUT_OF_RANGE:
                return new InvalidArgumentException(message);
            case NOT_FOUND:
                return new NotFoundException(message);
            case UNIMPLEMENTED:
                return new UnsupportedException(message + "; this call needs a current version of Tenure");
            case RESOURCE_EXHAUSTED:
                if (message.contains("space exceeded")) {
                    return new StoreFullException(message + "; delete keys and compact, or raise --quota-backend-bytes");
                }
                return new TenureException(message);
            default:
                return new TenureException(message);
        }
    }

    private static String describeTls(String message) {
        if (message.contains("PKIX path building failed") || message.contains("signature check failed")) {
            return "the member's certificate is not signed by a trusted CA; trust the CA of the cluster";
        } else if (message.contains("No subject alternative") || message.contains("No name matching")) {
            return "the member's certificate is not valid for this host: " + message;
        } else if (message.matches(".*fatal alert: (.*certificate.*|unknown_ca|decrypt_error)")) {
            return "the member needs a valid client certificate from a CA that it trusts: " + message;
        }
        return "TLS has failed: " + message;
    }

    private static String describe(Status status) {
        Throwable cause = status.getCause();
        if (cause instanceof DecoderException && cause.getCause() != null) {
            cause = cause.getCause();
        }
        String description = status.getDescription();
        if (cause instanceof NotSslRecordException) {
            return "this port has no TLS";
        } else if (cause instanceof SSLException) {
            return describeTls(String.valueOf(cause.getMessage()));
        } else if (cause != null && cause.getMessage() != null) {
            boolean isOtherProtocol = cause.getMessage().startsWith("First received frame was not SETTINGS");
            return isOtherProtocol ? "this port does not answer with gRPC; if it has TLS, use https://" : cause.getMessage();
        } else if (status.getCode() == Status.Code.DEADLINE_EXCEEDED) {
            return "no answer in time";
        } else if (description != null && (description.startsWith("HTTP status code ") || description.contains("\nChannel Pipeline: "))) {
            // gRPC appends the headers and the error page of a proxy, or the handlers of a connection.
            return description.split("\n", 2)[0];
        }
        return description == null || description.isEmpty() ? "the call ended with " + status.getCode() : description;
    }
}
