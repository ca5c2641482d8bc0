package io.tenure.spring.session;

import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.List;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.boot.convert.DurationUnit;

/**
 * The settings for web sessions. The idle timeout and the cookie have Spring Boot's usual properties.
 *
 * @param enabled Whether to store HTTP sessions in Tenure if spring-session-core is present.
 * @param namespace Name that separates the sessions of this application from those of others, such as shop. It is required.
 * @param events Whether to publish events when sessions start and end. By default, they are published if the application listens to them.
 * @param lifetime Time after its creation or login at which a session ends, even if it is in use. By default, there is no limit.
 * @param allowedClasses Classes outside the application's packages that attributes may contain: com.shop.Cart, com.shop.* for a package,
 *     or com.shop.** to include the packages below it.
 */
@ConfigurationProperties("tenure.web-sessions")
public record TenureSessionProperties(
        @DefaultValue("true") boolean enabled,
        @Nullable String namespace,
        @Nullable Boolean events,
        @DurationUnit(ChronoUnit.SECONDS) @Nullable Duration lifetime,
        @DefaultValue List<String> allowedClasses) {}
