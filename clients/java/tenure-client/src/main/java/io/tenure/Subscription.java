package io.tenure;

/** A callback that the library calls until this is closed. */
public interface Subscription extends AutoCloseable {
    /** Stops further calls. It does not wait for one that is running. */
    @Override
    void close();
}
