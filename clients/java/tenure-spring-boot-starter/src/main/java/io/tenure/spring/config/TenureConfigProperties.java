package io.tenure.spring.config;

import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.properties.ConfigurationProperties;

/**
 * The settings for {@code spring.config.import=tenure:SET}.
 *
 * @param directory Directory for a saved copy of each imported set, with which the application starts during an outage. By default, no
 *     copy is saved.
 */
@ConfigurationProperties(TenureConfigProperties.PREFIX)
record TenureConfigProperties(@Nullable String directory) {
    static final String PREFIX = "tenure.config";
}
