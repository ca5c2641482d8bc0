package io.tenure.spring;

import io.tenure.internal.spring.CallerTransaction;
import io.tenure.internal.spring.EntityReloader;
import io.tenure.internal.spring.Retries;
import io.tenure.spring.internal.EarlyPostProcessor;
import io.tenure.spring.internal.jpa.LoadedEntities;
import org.springframework.aop.Advisor;
import org.springframework.aop.Pointcut;
import org.springframework.aop.config.AopConfigUtils;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.ImportBeanDefinitionRegistrar;
import org.springframework.context.annotation.Role;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotationMetadata;

/** Enables {@link TenureLock} without AspectJ. It has no conditions, so that no setting makes a method run without its lock. */
@Configuration(proxyBeanMethods = false)
@Role(BeanDefinition.ROLE_INFRASTRUCTURE)
@Import(LockAdviceConfiguration.Proxies.class)
final class LockAdviceConfiguration {
    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static LockedMethods tenureLockedMethods(ConfigurableListableBeanFactory beans, Environment environment) {
        return new LockedMethods(beans, environment);
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    LockAdvice tenureLockAdvice(BeanFactory beans, LockedMethods methods) {
        return new LockAdvice(beans, methods);
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    Advisor tenureLockAdvisor(LockAdvice advice) {
        Pointcut notRetried = Retries.filter(advice.methods, (method, type) -> !Retries.isRetried(method, type));
        return Retries.advisor(advice, notRetried, LockedMethod.ORDER);
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    Advisor tenureRetriedLockAdvisor(LockAdvice advice) {
        return Retries.advisor(advice, Retries.filter(advice.methods, Retries::isRetried), Retries.ORDER);
    }

    @Bean
    @ConditionalOnClass(name = CallerTransaction.REQUIRED_CLASS)
    static EarlyPostProcessor tenureTransactions() {
        return new Transactions();
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    @ConditionalOnClass(name = {"org.springframework.orm.jpa.EntityManagerHolder", "org.hibernate.Session"})
    static EntityReloader tenureEntityReloader() {
        return LoadedEntities::reload;
    }

    /** Makes Spring create proxies even with {@code spring.aop.auto=false}. */
    static final class Proxies implements ImportBeanDefinitionRegistrar {
        @Override
        public void registerBeanDefinitions(AnnotationMetadata metadata, BeanDefinitionRegistry registry) {
            AopConfigUtils.registerAutoProxyCreatorIfNecessary(registry);
        }
    }
}
