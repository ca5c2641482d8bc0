package io.tenure;

/** A key right after a change. If it was deleted, only the key and the revision of the change are set. */
public interface KeyEvent extends KeyValue {
    /** Returns whether the key was deleted, or has expired. */
    boolean isDeleted();
}
