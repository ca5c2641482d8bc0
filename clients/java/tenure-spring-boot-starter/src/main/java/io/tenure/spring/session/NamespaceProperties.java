package io.tenure.spring.session;

import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.properties.ConfigurationProperties;

/**
 * The settings for the namespace of web sessions and its events. {@link TenureSessionProperties} cannot have them, because new components
 * of a public record break record patterns.
 *
 * @param namespace Name that separates the sessions of this application from those of others, such as shop. All applications without a
 *     namespace share their logins.
 * @param events Whether to publish events when sessions start and end. By default, they are published if the application listens to them.
 */
@ConfigurationProperties("tenure.web-sessions")
record NamespaceProperties(@Nullable String namespace, @Nullable Boolean events) {}
