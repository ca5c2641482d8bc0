package io.tenure.internal.spring;

import io.tenure.HeldLock;

/** Reloads the JPA entities that the calling thread has loaded before a lock. The starter provides it as a bean for {@code @Lock4j}. */
public interface EntityReloader {
    /** The caller is the annotation with its method. */
    void reload(HeldLock held, String caller);
}
