package io.tenure.spring.cache;

import java.lang.reflect.Method;
import java.util.Collection;
import java.util.List;
import java.util.concurrent.CompletionStage;
import java.util.stream.Stream;
import org.springframework.aop.framework.autoproxy.AutoProxyUtils;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.cache.interceptor.CacheOperation;
import org.springframework.cache.interceptor.CacheOperationSource;
import org.springframework.core.KotlinDetector;
import org.springframework.core.ReactiveAdapterRegistry;
import org.springframework.util.ReflectionUtils;

/** A method of a bean, with the class under which Spring looks for its annotations. */
record BeanMethod(Method method, Class<?> type) {
    /** Also covers lazy beans, and creates none. */
    static Stream<BeanMethod> all(ConfigurableListableBeanFactory beans) {
        return Stream.of(beans.getBeanNamesForType(Object.class, true, false))
                .flatMap(name -> Stream.ofNullable(
                        beans.containsSingleton(name) ? AutoProxyUtils.determineTargetClass(beans, name) : beans.getType(name, false)))
                .distinct().flatMap(BeanMethod::allOf);
    }

    private static Stream<BeanMethod> allOf(Class<?> type) {
        try {
            return Stream.of(ReflectionUtils.getAllDeclaredMethods(type)).map(method -> new BeanMethod(method, type));
        } catch (IllegalStateException e) {
            // A signature names a missing class, so Spring cannot find annotations either.
            return Stream.empty();
        }
    }

    Stream<CacheOperation> cacheOperations(CacheOperationSource source) {
        return Stream.ofNullable(source.getCacheOperations(method, type)).flatMap(Collection::stream);
    }

    /** Leaves out the annotations that name another cache manager or a resolver. */
    Stream<CacheOperation> ownCacheOperations(CacheOperationSource source) {
        return cacheOperations(source).filter(operation -> operation.getCacheResolver().isEmpty())
                .filter(operation -> List.of("", "tenureCacheManager").contains(operation.getCacheManager()));
    }

    boolean isReactive() {
        Class<?> result = method.getReturnType();
        boolean hasAdapter = ReactiveAdapterRegistry.getSharedInstance().getAdapter(result) != null;
        return (hasAdapter && !CompletionStage.class.isAssignableFrom(result)) || KotlinDetector.isSuspendingFunction(method);
    }

    @Override
    public String toString() {
        return type.getName() + "." + method.getName();
    }
}
