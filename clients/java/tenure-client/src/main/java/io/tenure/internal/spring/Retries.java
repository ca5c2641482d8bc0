package io.tenure.internal.spring;

import java.lang.reflect.Method;
import java.util.function.BiPredicate;
import java.util.stream.Stream;
import org.aopalliance.aop.Advice;
import org.springframework.aop.Pointcut;
import org.springframework.aop.support.AopUtils;
import org.springframework.aop.support.ComposablePointcut;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.aop.support.StaticMethodMatcher;
import org.springframework.core.Ordered;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.core.annotation.MergedAnnotations.SearchStrategy;

/** Moves the lock of a method inside the retry of Spring Retry or Resilience4j. That of Spring Framework 7 is outermost anyway. */
public final class Retries {
    /** This is also Spring Retry's order, and the last before transactions. Its advisor is an introduction, which wins the tie. */
    public static final int ORDER = Ordered.LOWEST_PRECEDENCE - 1;

    private Retries() {}

    public static boolean isRetried(Method method, Class<?> beanClass) {
        return has(method, beanClass, "org.springframework.retry.annotation.Retryable")
                || has(method, beanClass, "io.github.resilience4j.retry.annotation.Retry");
    }

    /** Returns true if an exception after the method's commit would repeat its transaction. It needs spring-tx. */
    public static boolean wouldRepeatCommit(Method method, Class<?> beanClass) {
        return (isRetried(method, beanClass) || has(method, beanClass, "org.springframework.resilience.annotation.Retryable"))
                && CallerTransaction.declaredBy(method, beanClass) != null;
    }

    private static boolean has(Method method, Class<?> beanClass, String annotation) {
        return Stream.of(AopUtils.getMostSpecificMethod(method, beanClass), beanClass)
                .anyMatch(element -> MergedAnnotations.from(element, SearchStrategy.TYPE_HIERARCHY).isPresent(annotation));
    }

    /** Returns the locked methods that pass the filter. */
    public static Pointcut filter(Pointcut locked, BiPredicate<Method, Class<?>> filter) {
        return new ComposablePointcut(locked).intersection(new StaticMethodMatcher() {
            @Override
            public boolean matches(Method method, Class<?> beanClass) {
                return filter.test(method, beanClass);
            }
        });
    }

    public static DefaultPointcutAdvisor advisor(Advice advice, Pointcut pointcut, int order) {
        DefaultPointcutAdvisor advisor = new DefaultPointcutAdvisor(pointcut, advice);
        advisor.setOrder(order);
        return advisor;
    }
}
