package io.tenure;

/** An argument or a setting is wrong. Repeating the call does not help. */
public class InvalidArgumentException extends TenureException {
    private static final long serialVersionUID = 1L;

    /** The message says what happened, and what to do. */
    public InvalidArgumentException(String message) {
        super(message);
    }
}
