package io.tenure.spring;

import io.tenure.Tenure;
import io.tenure.TenureBuilder;
import io.tenure.internal.spring.ClientCloser;
import io.tenure.internal.spring.WorkStopper;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.core.env.Environment;

/** Creates the client from {@link TenureProperties}, and enables {@link TenureLock}. The start does not wait for the cluster. */
@AutoConfiguration
@EnableConfigurationProperties(TenureProperties.class)
@Import(LockAdviceConfiguration.class)
public final class TenureAutoConfiguration {
    TenureAutoConfiguration() {}

    @Bean
    static ClientCloser tenureClientCloser() {
        return new ClientCloser();
    }

    @Bean
    WorkStopper tenureWorkStopper(ConfigurableApplicationContext context) {
        return new WorkStopper(context);
    }

    @Bean(destroyMethod = "")
    @ConditionalOnMissingBean
    @ConditionalOnProperty(name = "tenure.enabled", matchIfMissing = true)
    Tenure tenure(TenureProperties properties, Environment environment, ObjectProvider<SslBundles> bundles,
            ObjectProvider<TenureBuilderCustomizer> customizers, ClientCloser closer) {
        TenureBuilder builder = properties.toBuilder(environment.getProperty("spring.application.name"), bundles::getObject);
        customizers.orderedStream().forEach(customizer -> customizer.customize(builder));
        return closer.closeLast(builder.build());
    }
}
