package io.tenure.lock4j;

import com.baomidou.lock.LockFailureStrategy;
import com.baomidou.lock.LockKeyBuilder;
import com.baomidou.lock.LockTemplate;
import com.baomidou.lock.aop.LockInterceptor;
import com.baomidou.lock.spring.boot.autoconfigure.Lock4jProperties;
import com.baomidou.lock.spring.boot.autoconfigure.LockAutoConfiguration;
import io.tenure.Tenure;
import io.tenure.TenureBuilder;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Program;
import io.tenure.internal.spring.ClientCloser;
import io.tenure.internal.spring.EntityReloader;
import io.tenure.internal.spring.PemLocations;
import io.tenure.internal.spring.WorkStopper;
import java.io.File;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.boot.autoconfigure.AutoConfigureAfter;
import org.springframework.boot.autoconfigure.AutoConfigureBefore;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.Lazy;
import org.springframework.context.annotation.Role;
import org.springframework.core.env.Environment;

/** Creates the executor. The starter needs Boot 3, so without it, this class creates the client from the same properties. */
@Configuration(proxyBeanMethods = false)
@AutoConfigureAfter(name = {
    "io.tenure.spring.TenureAutoConfiguration",
    "org.springframework.boot.autoconfigure.transaction.TransactionAutoConfiguration",
    "org.springframework.boot.transaction.autoconfigure.TransactionAutoConfiguration"
})
@Import({LockAdvisors.class, CommitCheck.class})
@AutoConfigureBefore(LockAutoConfiguration.class)
@ConditionalOnProperty(name = "tenure.enabled", matchIfMissing = true)
public final class TenureLock4jAutoConfiguration {
    TenureLock4jAutoConfiguration() {}

    @Bean
    @ConditionalOnMissingBean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static LockInterceptor tenureLock4jInterceptor(@Lazy LockTemplate template, List<LockKeyBuilder> keys,
            List<LockFailureStrategy> failures, Lock4jProperties properties, ObjectProvider<EntityReloader> reloader) {
        return new AnnotationInterceptor(template, keys, failures, properties, reloader.getIfAvailable());
    }

    @Bean
    @ConditionalOnMissingBean
    TenureLockExecutor tenureLockExecutor(Tenure tenure) {
        return new TenureLockExecutor(tenure);
    }

    @Bean
    static ClientCloser tenureLock4jClientCloser() {
        return new ClientCloser();
    }

    @Bean
    WorkStopper tenureLock4jWorkStopper(ConfigurableApplicationContext context) {
        return new WorkStopper(context);
    }

    @Bean(destroyMethod = "")
    @ConditionalOnMissingBean
    Tenure tenure(Environment environment, ClientCloser closer) {
        Binder properties = Binder.get(environment);
        List<String> endpoints = properties.bind("tenure.endpoints", Bindable.listOf(String.class)).orElse(Collections.emptyList());
        Arguments.require(!endpoints.isEmpty(), "set tenure.endpoints to the addresses of the members, such as db-1:2379");
        TenureBuilder builder = Tenure.builder().endpoints(endpoints);
        properties.bind("tenure.request-timeout", Duration.class).ifBound(builder::requestTimeout);
        properties.bind("tenure.close-timeout", Duration.class).ifBound(builder::closeTimeout);
        properties.bind("tenure.session-ttl", Duration.class).ifBound(builder::sessionTtl);
        properties.bind("tenure.reserve-sessions", Boolean.class).ifBound(builder::reserveSessions);
        String holder = text(properties, "tenure.holder");
        String application = environment.getProperty("spring.application.name", Program.name());
        builder.holder(holder.isEmpty() ? application + "@" + Program.host() : holder);
        String user = text(properties, "tenure.user");
        String password = text(properties, "tenure.password");
        Arguments.require(user.isEmpty() == password.isEmpty(), "set both tenure.user and tenure.password");
        if (!user.isEmpty()) {
            builder.login(user, password);
        }
        configureTls(builder, properties);
        return closer.closeLast(builder.build());
    }

    private static void configureTls(TenureBuilder builder, Binder properties) {
        boolean hasBundle = !text(properties, "tenure.ssl.bundle").isEmpty();
        Arguments.require(!hasBundle, "tenure.ssl.bundle needs tenure-spring-boot-starter; add it, or use tenure.ssl.ca-file");
        File ca = file(properties, "tenure.ssl.ca-file");
        File cert = file(properties, "tenure.ssl.cert-file");
        File key = file(properties, "tenure.ssl.key-file");
        Arguments.require((cert == null) == (key == null), "set both tenure.ssl.cert-file and tenure.ssl.key-file");
        if (ca != null) {
            PemLocations.trust(builder, ca);
        }
        if (cert != null && key != null) {
            PemLocations.identify(builder, cert, key);
        }
    }

    private static @Nullable File file(Binder properties, String name) {
        String location = properties.bind(name, String.class).orElse(null);
        return PemLocations.toFile(location, unused -> properties.bind(name, File.class).orElse(null));
    }

    private static String text(Binder properties, String name) {
        return properties.bind(name, String.class).orElse("");
    }
}
