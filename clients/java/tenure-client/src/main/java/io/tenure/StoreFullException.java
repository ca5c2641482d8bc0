package io.tenure;

/** The cluster refuses writes that need space. */
public class StoreFullException extends TenureException {
    private static final long serialVersionUID = 1L;

    /** The message says what happened, and what to do. */
    public StoreFullException(String message) {
        super(message);
    }
}
