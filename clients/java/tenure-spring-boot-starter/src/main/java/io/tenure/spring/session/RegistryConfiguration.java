package io.tenure.spring.session;

import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.security.core.session.SessionRegistry;
import org.springframework.session.security.SpringSessionBackedSessionRegistry;

/** Makes Spring Security's {@code maximumSessions} count the sessions of all instances. */
@ConditionalOnClass(name = "org.springframework.security.core.session.SessionRegistry")
final class RegistryConfiguration {
    @Bean
    @ConditionalOnMissingBean
    SessionRegistry tenureSessionRegistry(TenureSessionRepository repository) {
        return new SpringSessionBackedSessionRegistry<>(repository);
    }
}
