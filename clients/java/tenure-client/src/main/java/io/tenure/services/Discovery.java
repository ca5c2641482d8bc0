package io.tenure.services;

/** The call of {@link io.tenure.Tenure} for services. */
public interface Discovery {
    /** Returns the list of services, which {@code tenure service}, the agent and the other libraries share. */
    Services services();
}
