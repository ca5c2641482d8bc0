package io.tenure;

/** A write got no answer. The cluster may have applied it, or may still apply it. Read before you repeat it. */
public class UnknownOutcomeException extends TenureException {
    private static final long serialVersionUID = 1L;

    /** The message says what happened, and what to do. */
    public UnknownOutcomeException(String message) {
        super(message);
    }
}
