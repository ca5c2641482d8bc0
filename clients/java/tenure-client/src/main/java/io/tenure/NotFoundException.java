package io.tenure;

/** Something that a call needs does not exist, such as the lease for a key. */
public class NotFoundException extends TenureException {
    private static final long serialVersionUID = 1L;

    /** The message says what happened, and what to do. */
    public NotFoundException(String message) {
        super(message);
    }
}
