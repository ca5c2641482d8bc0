package io.tenure.spring.integration;

import io.tenure.Tenure;
import io.tenure.spring.TenureAutoConfiguration;
import io.tenure.spring.TenureProperties;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnSingleCandidate;
import org.springframework.context.annotation.Bean;
import org.springframework.integration.support.locks.LockRegistry;

/** Creates a {@link TenureLockRegistry} if the application has Spring Integration, but no registry. */
@AutoConfiguration(after = TenureAutoConfiguration.class)
@ConditionalOnClass(LockRegistry.class)
@ConditionalOnSingleCandidate(Tenure.class)
public final class TenureIntegrationAutoConfiguration {
    TenureIntegrationAutoConfiguration() {}

    @Bean
    @ConditionalOnMissingBean(LockRegistry.class)
    TenureLockRegistry tenureLockRegistry(Tenure tenure, TenureProperties properties) {
        return new TenureLockRegistry(tenure, properties.integration().prefix());
    }
}
