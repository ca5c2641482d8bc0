package io.tenure.cache;

import io.tenure.TenureException;
import org.jspecify.annotations.Nullable;

/** A codec cannot convert a value. Repeating the call does not help. */
public class CodecException extends TenureException {
    private static final long serialVersionUID = 1L;

    /** The message says what happened, and what to do. */
    public CodecException(String message, @Nullable Throwable cause) {
        super(message, cause);
    }
}
