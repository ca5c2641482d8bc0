package io.tenure.config;

/** The call of {@link io.tenure.Tenure} for configuration sets. */
public interface ConfigSets {
    /** Returns a configuration set, which need not exist yet. Its name has at most 256 bytes, and no slash. */
    ConfigSet config(String name);
}
