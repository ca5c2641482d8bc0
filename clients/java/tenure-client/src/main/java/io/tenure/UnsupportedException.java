package io.tenure;

/** The server lacks a feature, because it is etcd or an older version of Tenure. */
public class UnsupportedException extends TenureException {
    private static final long serialVersionUID = 1L;

    /** The message says what happened, and what to do. */
    public UnsupportedException(String message) {
        super(message);
    }
}
