package io.tenure;

/** No member answered in time. It is safe to repeat the call. */
public class UnavailableException extends TenureException {
    private static final long serialVersionUID = 1L;

    /** The message says what happened, and what to do. */
    public UnavailableException(String message) {
        super(message);
    }
}
