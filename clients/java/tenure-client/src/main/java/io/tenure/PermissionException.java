package io.tenure;

/** The login failed, or the user lacks a permission. */
public class PermissionException extends TenureException {
    private static final long serialVersionUID = 1L;

    /** The message says what happened, and what to do. */
    public PermissionException(String message) {
        super(message);
    }
}
