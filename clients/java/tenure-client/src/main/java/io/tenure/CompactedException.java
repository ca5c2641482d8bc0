package io.tenure;

/** The cluster no longer has the changes after a revision. Read the keys again. */
public class CompactedException extends TenureException {
    private static final long serialVersionUID = 1L;

    /** The message says what happened, and what to do. */
    public CompactedException(String message) {
        super(message);
    }
}
