package io.tenure;

/** A key as it was at some revision. */
public interface KeyValue {
    /** Returns the key. */
    String key();

    /** Returns a copy of the value. */
    byte[] value();

    /** Returns the value, decoded as UTF-8. */
    String text();

    /** Returns the revision that created the key. */
    long createRevision();

    /** Returns the revision of its last change. */
    long modRevision();

    /** Returns the number of writes since it was created. */
    long version();

    /** Returns the ID of its lease, or 0. */
    long leaseId();
}
