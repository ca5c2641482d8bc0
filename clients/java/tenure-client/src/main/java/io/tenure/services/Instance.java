package io.tenure.services;

import java.util.List;
import java.util.Map;
import org.jspecify.annotations.Nullable;

/** A running copy of a service. It is immutable, and equal to an instance with the same fields. */
public interface Instance {
    /** What {@code tenure service get} shows. The first state that applies counts. */
    enum State {
        /** Its lease is not renewed. It is removed after the grace period. */
        LATE,
        /** An operator has taken it out of service. */
        MAINTENANCE,
        /** A check fails or has not passed yet, or its key has an invalid value. */
        CRITICAL,
        /** It can take requests. */
        HEALTHY
    }

    /** Returns the name of its service. */
    String service();

    /** Returns its ID, which is unique in its service. */
    String id();

    /** Returns its state. */
    State state();

    /** Returns its host name or IP address. */
    String address();

    /** Returns its port, or 0. */
    int port();

    /** Returns where clients connect, such as {@code 10.0.0.7:8080} or {@code [::1]:8080}. */
    String endpoint();

    /** Returns its tags. */
    List<String> tags();

    /** Returns its metadata. */
    Map<String, String> meta();

    /** Returns the last result of its checks and reports. Use {@link #state} to choose an instance. */
    Health health();

    /** Returns the reason that the operator gave, or null if it is not in maintenance. */
    @Nullable String maintenance();
}
