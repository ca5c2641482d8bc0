package io.tenure.internal.services;

import io.tenure.services.Health;
import java.util.concurrent.Callable;

/** The test that a health check runs, such as an HTTP request or a command. */
public interface Probe {
    /** Returns a blocking test of an instance, or throws if the check does not fit it. The port is 0 if it has none. */
    Callable<Health> bind(String address, int port, int timeoutMillis);
}
