package io.tenure.spring.actuator;

import io.micrometer.core.instrument.binder.MeterBinder;
import io.tenure.Tenure;
import io.tenure.spring.TenureAutoConfiguration;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnSingleCandidate;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;

/** Adds the health indicator {@code tenure} and the {@link TenureMetrics}, if the application has the libraries for them. */
@AutoConfiguration(after = TenureAutoConfiguration.class)
@ConditionalOnSingleCandidate(Tenure.class)
@Import({Boot3Health.class, Boot4Health.class})
public final class TenureActuatorAutoConfiguration {
    TenureActuatorAutoConfiguration() {}

    /** Is loaded only with Micrometer. */
    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(MeterBinder.class)
    static final class Meters {
        @Bean
        @ConditionalOnMissingBean
        TenureMetrics tenureMetrics(Tenure tenure) {
            return new TenureMetrics(tenure);
        }
    }
}
