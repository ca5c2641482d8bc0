package io.tenure.spring.session;

import io.tenure.InvalidArgumentException;
import io.tenure.Tenure;
import io.tenure.spring.internal.EarlyPostProcessor;
import io.tenure.web.WebSessions;
import jakarta.servlet.DispatcherType;
import java.time.Duration;
import java.util.List;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.AutoConfigurationPackages;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.web.servlet.DelegatingFilterProxyRegistrationBean;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.session.Session;
import org.springframework.session.SessionRepository;
import org.springframework.session.config.annotation.web.http.EnableSpringHttpSession;
import org.springframework.session.web.http.CookieHttpSessionIdResolver;
import org.springframework.session.web.http.CookieSerializer;
import org.springframework.session.web.http.DefaultCookieSerializer;
import org.springframework.session.web.http.HttpSessionIdResolver;
import org.springframework.session.web.http.SessionRepositoryFilter;

/** Stores the HTTP sessions of a servlet application in Tenure, if the application has Spring Session and no other store for it. */
@AutoConfiguration(
        afterName = "io.tenure.spring.TenureAutoConfiguration",
        beforeName = {TenureSessionAutoConfiguration.BOOT_3, TenureSessionAutoConfiguration.BOOT_4})
@ConditionalOnClass(Session.class)
@ConditionalOnMissingClass({
    "org.springframework.session.data.redis.RedisSessionRepository",
    "org.springframework.session.jdbc.JdbcIndexedSessionRepository",
    "org.springframework.session.data.mongo.MongoIndexedSessionRepository",
    "org.springframework.session.hazelcast.HazelcastIndexedSessionRepository"
})
@ConditionalOnWebApplication(type = ConditionalOnWebApplication.Type.SERVLET)
@ConditionalOnProperty(name = "tenure.web-sessions.enabled", matchIfMissing = true)
@ConditionalOnBean(Tenure.class)
@ConditionalOnMissingBean(SessionRepository.class)
@EnableConfigurationProperties(TenureSessionProperties.class)
@EnableSpringHttpSession
@Import({OidcConfiguration.class, RegistryConfiguration.class})
public final class TenureSessionAutoConfiguration {
    static final String BOOT_3 = "org.springframework.boot.autoconfigure.session.SessionAutoConfiguration";
    static final String BOOT_4 = "org.springframework.boot.session.autoconfigure.SessionAutoConfiguration";

    TenureSessionAutoConfiguration() {}

    @Bean
    TenureSessionRepository sessionRepository(Tenure tenure, TenureSessionProperties properties, ApplicationContext context) {
        String namespace = properties.namespace();
        if (namespace == null) {
            throw new InvalidArgumentException("web sessions need a namespace, which keeps other applications from accepting their logins; "
                    + "set tenure.web-sessions.namespace to a name such as shop, or tenure.web-sessions.enabled=false");
        }
        Duration lifetime = properties.lifetime();
        WebSessions store = lifetime == null ? tenure.webSessions(namespace) : tenure.webSessions(namespace, lifetime);
        List<String> packages = AutoConfigurationPackages.has(context) ? AutoConfigurationPackages.get(context) : List.of();
        AttributeCodec codec = new AttributeCodec(new AllowedClasses(packages, properties.allowedClasses()), context.getClassLoader());
        return new TenureSessionRepository(tenure, store, namespace, codec, new BootSettings(context).idle());
    }

    @Bean
    SessionEvents tenureSessionEvents(
            TenureSessionRepository repository, TenureSessionProperties properties, ConfigurableApplicationContext context) {
        return new SessionEvents(repository, properties, context);
    }

    @Bean
    @ConditionalOnMissingBean(CookieSerializer.class)
    DefaultCookieSerializer tenureCookieSerializer(ApplicationContext context) {
        return new BootSettings(context).cookieSerializer();
    }

    /** If the resolver were a bean, one of the application could replace it. The filter would then accept IDs from visitors. */
    @Bean
    static EarlyPostProcessor tenureTokenResolverInstaller(
            ObjectProvider<HttpSessionIdResolver> resolver, ObjectProvider<CookieSerializer> serializer) {
        return new EarlyPostProcessor() {
            @Override
            public Object postProcessBeforeInitialization(Object bean, String name) {
                if (bean instanceof SessionRepositoryFilter<?> filter) {
                    CookieHttpSessionIdResolver cookies = new CookieHttpSessionIdResolver();
                    cookies.setCookieSerializer(serializer.getObject());
                    filter.setHttpSessionIdResolver(new TokenResolver(resolver.getIfAvailable(() -> cookies)));
                }
                return bean;
            }
        };
    }

    /** Error pages and asynchronous requests need the session too. Boot registers the filter for them only if it supports sessions. */
    @Bean
    @ConditionalOnMissingClass({BOOT_3, BOOT_4})
    DelegatingFilterProxyRegistrationBean tenureSessionFilterRegistration() {
        var registration = new DelegatingFilterProxyRegistrationBean("springSessionRepositoryFilter");
        registration.setDispatcherTypes(DispatcherType.REQUEST, DispatcherType.ASYNC, DispatcherType.ERROR);
        registration.setOrder(SessionRepositoryFilter.DEFAULT_ORDER);
        return registration;
    }
}
