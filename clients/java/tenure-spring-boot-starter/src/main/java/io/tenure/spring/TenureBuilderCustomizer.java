package io.tenure.spring;

import io.tenure.TenureBuilder;

/** A bean that changes the settings of the client, for example to add a password from a secret store. */
@FunctionalInterface
public interface TenureBuilderCustomizer {
    /** Runs after the properties were applied. */
    void customize(TenureBuilder builder);
}
