package io.tenure.config;

import io.tenure.TenureException;

/** A set is not a JSON object, its chain of {@code extends} is broken, or an item has another type than the program needs. */
public class InvalidConfigException extends TenureException {
    private static final long serialVersionUID = 1L;

    /** The message says what happened, and what to do. */
    public InvalidConfigException(String message) {
        super(message);
    }
}
