// The loss of a session or a lock. It is reported at once, and its cause is looked up afterwards.
package example;

import java.util.concurrent.CompletableFuture;

public final class Loss {
    public enum Kind {
        /** No renewal succeeded before the holder's own deadline. */
        DEADLINE_PASSED,
        /** The cluster let the lease expire. */
        EXPIRED,
        REVOKED,
        /** The lock's key was deleted, as by `tenure lock break`. */
        BROKEN,
        /** The lookup failed. */
        UNKNOWN
    }

    /** {@code reason} is the text of the revoke or break, or the last error. It may be empty. */
    public record Cause(Kind kind, String reason) {}

    final CompletableFuture<Cause> cause = new CompletableFuture<>();
    private final String message;

    Loss(String message) {
        this.message = message;
    }

    /** Waits for the lookup, which can last until its requests time out. Stop your work first. */
    public Cause cause() {
        return cause.join();
    }

    /** What the holder has noticed. */
    @Override
    public String toString() {
        return message;
    }
}
