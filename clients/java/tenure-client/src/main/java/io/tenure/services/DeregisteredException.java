package io.tenure.services;

import io.tenure.TenureException;

/** An operator or {@link Registration#close} has removed an instance. It is not registered again. */
public class DeregisteredException extends TenureException {
    private static final long serialVersionUID = 1L;

    /** The message says what happened, and what to do. */
    public DeregisteredException(String message) {
        super(message);
    }
}
