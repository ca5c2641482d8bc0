package io.tenure.spring;

import io.tenure.Tenure;
import io.tenure.TenureBuilder;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Program;
import java.io.File;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.boot.ssl.SslManagerBundle;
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

    @Bean(destroyMethod = "")
    @ConditionalOnMissingBean
    @ConditionalOnProperty(name = "tenure.enabled", matchIfMissing = true)
    Tenure tenure(TenureProperties properties, Environment environment, ObjectProvider<SslBundles> bundles,
            ObjectProvider<TenureBuilderCustomizer> customizers, ClientCloser closer) {
        Arguments.require(!properties.endpoints().isEmpty(), "set tenure.endpoints to the addresses of the members, such as db-1:2379");
        TenureBuilder builder = Tenure.builder()
                .endpoints(properties.endpoints())
                .requestTimeout(properties.requestTimeout())
                .sessionTtl(properties.sessionTtl())
                .reserveSessions(properties.reserveSessions());
        String application = environment.getProperty("spring.application.name", Program.name());
        builder.holder(properties.holder().isEmpty() ? application + "@" + Program.host() : properties.holder());
        Arguments.require(properties.user().isEmpty() == properties.password().isEmpty(), "set both tenure.user and tenure.password");
        if (!properties.user().isEmpty()) {
            builder.login(properties.user(), properties.password());
        }
        configureTls(builder, properties.ssl(), bundles);
        customizers.orderedStream().forEach(customizer -> customizer.customize(builder));
        return closer.closeLast(builder.build());
    }

    private static void configureTls(TenureBuilder builder, TenureProperties.Ssl ssl, ObjectProvider<SslBundles> bundles) {
        File ca = ssl.caFile();
        File cert = ssl.certFile();
        File key = ssl.keyFile();
        Arguments.require((cert == null) == (key == null), "set both tenure.ssl.cert-file and tenure.ssl.key-file");
        if (!ssl.bundle().isEmpty()) {
            Arguments.require(ca == null && cert == null, "set either tenure.ssl.bundle or the PEM files, not both");
            SslManagerBundle managers = bundles.getObject().getBundle(ssl.bundle()).getManagers();
            builder.trust(managers.getTrustManagerFactory()).identity(managers.getKeyManagerFactory());
        }
        if (ca != null) {
            builder.trust(ca.toPath());
        }
        if (cert != null && key != null) {
            builder.identity(cert.toPath(), key.toPath());
        }
    }
}
