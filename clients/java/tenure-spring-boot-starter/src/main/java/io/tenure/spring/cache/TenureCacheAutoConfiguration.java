package io.tenure.spring.cache;

import io.tenure.Subscription;
import io.tenure.Tenure;
import io.tenure.spring.TenureAutoConfiguration;
import io.tenure.spring.cache.encoding.ValueCodec;
import io.tenure.spring.internal.EarlyPostProcessor;
import jakarta.servlet.Filter;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.AutoConfigurationPackages;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnExpression;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.cache.interceptor.CacheAspectSupport;
import org.springframework.cache.interceptor.CacheInterceptor;
import org.springframework.cache.interceptor.CacheOperationSource;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.env.Environment;
import org.springframework.transaction.ConfigurableTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.TransactionManager;
import org.springframework.util.function.SingletonSupplier;

/** Enables caching, and creates the {@link TenureCacheManager}, if {@code tenure.cache.namespace} is set. */
@AutoConfiguration(after = TenureAutoConfiguration.class, beforeName = {
    "org.springframework.boot.autoconfigure.cache.CacheAutoConfiguration",
    "org.springframework.boot.cache.autoconfigure.CacheAutoConfiguration"})
@ConditionalOnBean(Tenure.class)
@ConditionalOnProperty("tenure.cache.namespace")
@ConditionalOnExpression("!'${spring.cache.type:}'.equalsIgnoreCase('none')")
@EnableConfigurationProperties(TenureCacheProperties.class)
public final class TenureCacheAutoConfiguration {
    TenureCacheAutoConfiguration() {}

    @Bean
    TenureCacheManager tenureCacheManager(Tenure tenure, TenureCacheProperties properties, ConfigurableListableBeanFactory beans,
            Environment environment) {
        List<String> packages = AutoConfigurationPackages.has(beans) ? AutoConfigurationPackages.get(beans) : List.of();
        List<String> listed = Binder.get(environment).bind("spring.cache.cache-names", Bindable.listOf(String.class)).orElse(List.of());
        return new TenureCacheManager(tenure, properties, new ValueCodec(packages, beans.getBeanClassLoader()),
                SingletonSupplier.of(() -> Stream.concat(listed.stream(), namesInAnnotations(beans)).distinct().toList()));
    }

    private static Stream<String> namesInAnnotations(ConfigurableListableBeanFactory beans) {
        return beans.getBeanProvider(CacheOperationSource.class).stream()
                .flatMap(source -> BeanMethod.all(beans).flatMap(method -> method.ownCacheOperations(source)))
                .flatMap(operation -> operation.getCacheNames().stream());
    }

    @Bean
    static EarlyPostProcessor tenureCacheInterceptorReplacer(BeanFactory beans) {
        return new EarlyPostProcessor() {
            @Override
            public Object postProcessAfterInitialization(Object bean, String name) {
                return bean.getClass() == CacheInterceptor.class ? new InvocationInterceptor((CacheInterceptor) bean, beans) : bean;
            }
        };
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnMissingBean(CacheAspectSupport.class)
    @EnableCaching
    static class Annotations {}

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(ConfigurableTransactionManager.class)
    static class Transactions {
        @Bean
        static AdviceOrder tenureCacheAdviceOrder() {
            return new AdviceOrder();
        }

        @Bean
        SmartInitializingSingleton tenureCacheReactiveTransactions(ConfigurableListableBeanFactory beans) {
            return () -> ReactiveTransactions.refuse(beans);
        }

        @Bean
        SmartInitializingSingleton tenureCacheTransactions(TenureCacheManager caches, ObjectProvider<TransactionManager> managers) {
            return () -> managers.forEach(manager -> {
                if (manager instanceof PlatformTransactionManager && manager instanceof ConfigurableTransactionManager configurable) {
                    List<TransactionExecutionListener> listeners = new ArrayList<>(configurable.getTransactionExecutionListeners());
                    listeners.add(new TransactionHooks(caches.shared, caches.origins));
                    configurable.setTransactionExecutionListeners(listeners);
                }
            });
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(value = Filter.class, name = TransactionHooks.ENTITY_MANAGER_HOLDER)
    static class Requests {
        @Bean
        Filter tenureCacheFilter(TenureCacheManager caches) {
            return (request, response, chain) -> {
                Subscription running = caches.origins.beginRequest();
                try (running) {
                    chain.doFilter(request, response);
                }
            };
        }
    }
}
