package io.tenure.spring.shedlock;

import io.tenure.Tenure;
import io.tenure.spring.TenureAutoConfiguration;
import io.tenure.spring.TenureProperties;
import net.javacrumbs.shedlock.core.LockProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnSingleCandidate;
import org.springframework.context.annotation.Bean;

/** Creates a {@link TenureLockProvider} if the application has ShedLock, but no provider. */
@AutoConfiguration(after = TenureAutoConfiguration.class)
@ConditionalOnClass(LockProvider.class)
@ConditionalOnSingleCandidate(Tenure.class)
public final class TenureShedLockAutoConfiguration {
    TenureShedLockAutoConfiguration() {}

    @Bean
    @ConditionalOnMissingBean(LockProvider.class)
    TenureLockProvider tenureLockProvider(Tenure tenure, TenureProperties properties) {
        return new TenureLockProvider(tenure, properties.shedlock().prefix());
    }
}
