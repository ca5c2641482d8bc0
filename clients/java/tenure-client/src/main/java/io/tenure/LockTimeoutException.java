package io.tenure;

/** Someone else held a lock or a resource for as long as the caller would wait. */
public class LockTimeoutException extends TenureException {
    private static final long serialVersionUID = 1L;

    /** The message says what happened, and what to do. */
    public LockTimeoutException(String message) {
        super(message);
    }
}
