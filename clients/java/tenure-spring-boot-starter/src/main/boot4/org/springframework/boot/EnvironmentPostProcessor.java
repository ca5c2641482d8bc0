package org.springframework.boot;

import org.springframework.core.env.ConfigurableEnvironment;

/** Declares an interface of Boot 4 for the compiler, which has only Boot 3. It is not in the starter's jar. */
public interface EnvironmentPostProcessor {
    void postProcessEnvironment(ConfigurableEnvironment environment, SpringApplication application);
}
