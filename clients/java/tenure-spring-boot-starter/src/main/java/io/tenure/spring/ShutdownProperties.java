package io.tenure.spring;

import java.time.Duration;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * The properties for the shutdown. {@link TenureProperties} cannot have them, because a new component would break record patterns.
 *
 * @param closeTimeout How long a shutdown waits for annotated methods and leader loops. The locks of those that continue expire.
 */
@ConfigurationProperties("tenure")
record ShutdownProperties(@DefaultValue("10s") Duration closeTimeout) {}
