package io.tenure;

import org.jspecify.annotations.Nullable;

/** The base class of all errors of this library. */
public class TenureException extends RuntimeException implements Cloneable {
    private static final long serialVersionUID = 1L;

    /** The message says what happened, and what to do. */
    public TenureException(String message) {
        super(message);
    }

    /** Wraps another error. */
    public TenureException(String message, @Nullable Throwable cause) {
        super(message, cause);
    }

    /** Returns a copy with the stack trace of the calling thread. Blocking calls throw such copies, so that logs show the caller. */
    public final TenureException withCurrentStack() {
        try {
            return (TenureException) ((TenureException) clone()).fillInStackTrace();
        } catch (CloneNotSupportedException e) {
            throw new AssertionError(e);
        }
    }
}
