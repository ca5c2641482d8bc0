package io.tenure.lock4j;

import com.baomidou.lock.annotation.Lock4j;
import com.baomidou.lock.aop.LockAnnotationAdvisor;
import com.baomidou.lock.aop.LockInterceptor;
import com.baomidou.lock.executor.LockExecutor;
import com.baomidou.lock.spring.boot.autoconfigure.Lock4jProperties;
import io.tenure.InvalidArgumentException;
import io.tenure.internal.spring.Retries;
import io.tenure.internal.spring.ReturnedWork;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.Objects;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.Advisor;
import org.springframework.aop.ClassFilter;
import org.springframework.aop.Pointcut;
import org.springframework.aop.support.AopUtils;
import org.springframework.aop.support.ComposablePointcut;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.InitializingBean;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.support.MergedBeanDefinitionPostProcessor;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Role;
import org.springframework.core.Ordered;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.core.annotation.AnnotationUtils;
import org.springframework.scheduling.annotation.Async;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** Replaces the advisor of lock4j, so that each retry acquires the lock again, and a method that it cannot cover stops the start. */
@Configuration(proxyBeanMethods = false)
@Role(BeanDefinition.ROLE_INFRASTRUCTURE)
@ConditionalOnMissingBean({LockInterceptor.class, LockAnnotationAdvisor.class})
final class LockAdvisors {
    private static final String RETRY_ADVISOR = "org.springframework.retry.annotation.RetryConfiguration";
    private static final String LIFECYCLE_OBSTACLE =
            "Spring calls initialization and destruction methods without the lock; move the work to a method of another bean";

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static LockAnnotationAdvisor tenureLock4jAdvisor(LockInterceptor interceptor, Lock4jProperties properties) {
        Pointcut locked = new ComposablePointcut(lockedMethods(interceptor)).intersection(checkingMethods(properties));
        Pointcut notRetried = Retries.filter(locked, (method, type) -> !locksEachAttempt(method, type));
        return new LockAnnotationAdvisor(interceptor, Ordered.HIGHEST_PRECEDENCE) {
            private static final long serialVersionUID = 1;

            @Override
            public Pointcut getPointcut() {
                return notRetried;
            }
        };
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static Advisor tenureLock4jRetriedAdvisor(LockInterceptor interceptor) {
        return Retries.advisor(interceptor, Retries.filter(lockedMethods(interceptor), LockAdvisors::locksEachAttempt), Retries.ORDER);
    }

    /** Spring Retry 1 has the same order as transactions, which leaves no place for the lock. Version 2 ignores this property. */
    @Bean
    static BeanFactoryPostProcessor tenureLock4jRetryOrder() {
        return beans -> {
            if (beans.containsBeanDefinition(RETRY_ADVISOR)) {
                beans.getBeanDefinition(RETRY_ADVISOR).getPropertyValues().add("order", Retries.ORDER);
            }
        };
    }

    /** Only the definition of a bean names the methods in {@code @Bean(initMethod = ...)} and {@code destroyMethod}. */
    @Bean
    static MergedBeanDefinitionPostProcessor tenureLock4jLifecycleCheck(ObjectProvider<Lock4jProperties> properties) {
        return (definition, type, name) -> Stream.of(definition.getInitMethodName(), definition.getDestroyMethodName())
                .filter(Objects::nonNull).map(method -> ReflectionUtils.findMethod(type, method)).filter(Objects::nonNull)
                .forEach(method -> check(method, annotation -> LIFECYCLE_OBSTACLE, properties::getObject));
    }

    private static Pointcut lockedMethods(LockInterceptor interceptor) {
        return new LockAnnotationAdvisor(interceptor, 0).getPointcut();
    }

    /** A kept lock would exclude the second attempt. */
    private static boolean locksEachAttempt(Method method, Class<?> beanClass) {
        return Retries.isRetried(method, beanClass) && !AnnotatedCall.keepsLock(AopUtils.getMostSpecificMethod(method, beanClass));
    }

    /** Spring asks the class filter when it creates a bean. */
    private static ClassFilter checkingMethods(Lock4jProperties properties) {
        ClassValue<Boolean> checked = new ClassValue<Boolean>() {
            @Override
            protected Boolean computeValue(Class<?> type) {
                if (AnnotationUtils.isCandidateClass(type, Lock4j.class)) {
                    ReflectionUtils.doWithMethods(type,
                            method -> check(method, annotation -> findObstacle(method, type, annotation), () -> properties),
                            ReflectionUtils.USER_DECLARED_METHODS);
                }
                return true;
            }
        };
        return checked::get;
    }

    private static void check(Method method, Function<Lock4j, @Nullable String> findObstacle, Supplier<Lock4jProperties> properties) {
        Lock4j annotation = AnnotatedElementUtils.findMergedAnnotation(method, Lock4j.class);
        if (annotation == null) {
            return;
        }
        Class<?> executor = annotation.executor() == LockExecutor.class ? properties.get().getPrimaryExecutor() : annotation.executor();
        String obstacle = findObstacle.apply(annotation);
        if (obstacle != null && (executor == null || executor == TenureLockExecutor.class)) {
            throw new InvalidArgumentException("@Lock4j cannot work on " + ClassUtils.getQualifiedMethodName(method) + ": " + obstacle);
        }
    }

    private static @Nullable String findObstacle(Method method, Class<?> beanClass, Lock4j annotation) {
        int modifiers = method.getModifiers() & (Modifier.PRIVATE | Modifier.STATIC | Modifier.FINAL);
        if (modifiers != 0) {
            return "Spring cannot intercept a " + Modifier.toString(modifiers) + " method; remove the modifier";
        } else if (isLifecycleMethod(method, beanClass)) {
            return LIFECYCLE_OBSTACLE;
        }
        boolean isAsync = Stream.of(AopUtils.getMostSpecificMethod(method, beanClass), beanClass)
                .anyMatch(element -> AnnotatedElementUtils.hasAnnotation(element, Async.class));
        Class<?> uncovered = ReturnedWork.findUncovered(method, isAsync, false);
        return uncovered == null || !annotation.autoRelease() ? null
                : ReturnedWork.describe(uncovered) + ". @TenureLock also covers a Callable, WebAsyncTask or StreamingResponseBody";
    }

    private static boolean isLifecycleMethod(Method method, Class<?> beanClass) {
        return Stream.of(method.getAnnotations()).map(annotation -> annotation.annotationType().getName())
                .anyMatch(name -> name.matches("(javax|jakarta)\\.annotation\\.(PostConstruct|PreDestroy)"))
                || Stream.of(InitializingBean.class, DisposableBean.class)
                        .anyMatch(type -> type.isAssignableFrom(beanClass) && ClassUtils.hasMethod(type, method));
    }
}
