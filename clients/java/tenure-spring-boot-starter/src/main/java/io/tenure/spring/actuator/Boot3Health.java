package io.tenure.spring.actuator;

import io.tenure.Tenure;
import org.springframework.boot.actuate.health.Health;
import org.springframework.boot.actuate.health.HealthIndicator;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnExpression;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/** The health indicator for Boot 3. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass(HealthIndicator.class)
@ConditionalOnExpression(HealthReport.IS_ENABLED)
final class Boot3Health {
    @Bean
    @ConditionalOnMissingBean(name = "tenureHealthIndicator")
    HealthIndicator tenureHealthIndicator(Tenure tenure) {
        return () -> {
            HealthReport report = HealthReport.of(tenure);
            return Health.status(report.status()).withDetails(report.details()).build();
        };
    }
}
