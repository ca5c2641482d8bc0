package io.tenure.spring.session;

import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.context.annotation.Bean;
import org.springframework.security.core.session.SessionRegistry;
import org.springframework.session.security.SpringSessionBackedSessionRegistry;

/**
 * Makes Spring Security's {@code maximumSessions} count the sessions of all instances. Without a namespace, it would also count and end
 * those of other applications.
 */
@ConditionalOnClass(name = "org.springframework.security.core.session.SessionRegistry")
@ConditionalOnProperty("tenure.web-sessions.namespace")
final class RegistryConfiguration {
    @Bean
    @ConditionalOnMissingBean
    SessionRegistry tenureSessionRegistry(TenureSessionRepository repository) {
        return new SpringSessionBackedSessionRegistry<>(repository);
    }
}
