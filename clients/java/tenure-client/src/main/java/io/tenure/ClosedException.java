package io.tenure;

/** The program has closed the client, or the object that it called. */
public class ClosedException extends TenureException {
    private static final long serialVersionUID = 1L;

    /** The message says what happened, and what to do. */
    public ClosedException(String message) {
        super(message);
    }
}
