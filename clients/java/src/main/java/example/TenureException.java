// The errors of this package, except for wrong arguments, which throw IllegalArgumentException.
package example;

import io.grpc.Status;

public final class TenureException extends RuntimeException {
    private static final long serialVersionUID = 1;

    public enum Kind {
        /** No member answered in time. */
        UNREACHABLE,
        /** A write got no answer. It may have been applied. */
        OUTCOME_UNKNOWN,
        /** The login failed, or a permission is missing. */
        DENIED,
        /** The cluster refused the request for another reason. */
        REFUSED,
        /** The lock did not become free in time. */
        TIMEOUT,
        /** The lock, the place in its queue, or the session is lost or closed. */
        LOST
    }

    private final Kind kind;

    TenureException(Kind kind, String message, Throwable cause) {
        super(message, cause);
        this.kind = kind;
    }

    public Kind kind() {
        return kind;
    }

    /** Converts an error of gRPC or jetcd. */
    static TenureException of(Throwable error) {
        Status status = Status.fromThrowable(error);
        String text = status.getDescription() == null ? error.toString() : status.getDescription();
        if (status.getCode() == Status.Code.PERMISSION_DENIED) {
            String advice = ". Grant the user readwrite for the keys. For a lock, these have the prefix NAME/";
            return new TenureException(Kind.DENIED, text + advice, error);
        }
        if (text.contains("authentication failed") || text.contains("user name is empty")) {
            return new TenureException(Kind.DENIED, text + ". Check the user and password of login()", error);
        }
        return switch (status.getCode()) {
            // After UNAUTHENTICATED, the next attempt logs in again.
            case UNAVAILABLE, DEADLINE_EXCEEDED, CANCELLED, INTERNAL, UNKNOWN, UNAUTHENTICATED ->
                new TenureException(Kind.UNREACHABLE, status.getCause() == null ? text : text + ": " + status.getCause(), error);
            default -> new TenureException(Kind.REFUSED, text, error);
        };
    }
}
