package io.tenure.spring;

import io.tenure.Tenure;
import io.tenure.internal.runtime.StopsWork;
import org.springframework.aop.config.AopConfigUtils;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.boot.autoconfigure.AutoConfigureAfter;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Import;
import org.springframework.core.env.Environment;

/** Enables the client and {@link TenureLock} in a slice test that has a server. {@link SliceTests} imports it. */
@AutoConfigureAfter(TenureAutoConfiguration.class)
@Conditional(SliceHasServer.class)
@Import(TenureAutoConfiguration.class)
final class SliceConfiguration {
    /** Slices lack Boot's setting for proxies. Without it, a controller with an interface would lose its mappings. */
    @Bean
    static BeanFactoryPostProcessor tenureClassProxies(Environment environment) {
        return beans -> {
            if (environment.getProperty("spring.aop.proxy-target-class", Boolean.class, true)) {
                AopConfigUtils.forceAutoProxyCreatorToUseClassProxying((BeanDefinitionRegistry) beans);
            }
        };
    }

    @Bean
    SmartInitializingSingleton tenureMockCheck(ObjectProvider<Tenure> clients, LockAdvice advice) {
        return () -> {
            if (!(clients.getIfUnique() instanceof StopsWork)) {
                advice.disable();
            }
        };
    }
}
