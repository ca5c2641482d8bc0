package io.tenure.internal.runtime;

/** Lets the modules for Spring stop a client's work before they close it. The real client implements this, unlike mocks. */
public interface StopsWork {
    /**
     * Stops leader loops, and waits for them and for annotated methods until the close timeout. It neither interrupts nor refuses those
     * methods: their executor may let its tasks finish when Spring destroys it.
     */
    void stopWork();
}
