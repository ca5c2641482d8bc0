package io.tenure.spring.cache;

import static java.util.Objects.requireNonNull;

import java.lang.reflect.Method;
import java.util.function.Predicate;
import java.util.stream.IntStream;
import org.aopalliance.aop.Advice;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.Advisor;
import org.springframework.aop.PointcutAdvisor;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.aop.support.StaticMethodMatcherPointcutAdvisor;
import org.springframework.beans.factory.config.SmartInstantiationAwareBeanPostProcessor;
import org.springframework.cache.interceptor.BeanFactoryCacheOperationSourceAdvisor;
import org.springframework.cache.interceptor.CacheOperationSource;
import org.springframework.cache.interceptor.CacheableOperation;
import org.springframework.core.OrderComparator;
import org.springframework.core.Ordered;
import org.springframework.transaction.interceptor.TransactionInterceptor;

/**
 * Splits the cache advice of each proxy that also has transactions. Evictions and puts run inside the method's transaction, so that they
 * cannot be lost after its commit. Hits run outside, so that they take no connection. One order for the whole advice cannot give both.
 */
final class AdviceOrder implements SmartInstantiationAwareBeanPostProcessor, Ordered {
    /** After Spring has created the proxy. */
    @Override
    public int getOrder() {
        return LOWEST_PRECEDENCE;
    }

    @Override
    public Object getEarlyBeanReference(Object bean, String name) {
        return postProcessAfterInitialization(bean, name);
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        Object target = AopProxyUtils.getSingletonTarget(bean);
        if (target != null && bean instanceof Advised proxy && !proxy.isFrozen()) {
            for (Advisor advisor : proxy.getAdvisors()) {
                if (advisor instanceof BeanFactoryCacheOperationSourceAdvisor caching
                        && caching.getAdvice() instanceof InvocationInterceptor interceptor) {
                    split(proxy, target, caching, interceptor);
                }
            }
        }
        return bean;
    }

    private static void split(Advised proxy, Object target, PointcutAdvisor caching, InvocationInterceptor interceptor) {
        // A repository of Spring Data has its transactions in a proxy of its own.
        boolean isNested = indexOfTransactions(proxy) < 0 && target instanceof Advised inner && !inner.isFrozen();
        Advised owner = isNested ? (Advised) target : proxy;
        int index = indexOfTransactions(owner);
        if (index < 0 || !(owner.getAdvisors()[index] instanceof PointcutAdvisor transactions)) {
            return;
        }
        CacheOperationSource source = requireNonNull(interceptor.getCacheOperationSource());
        Class<?> type = AopProxyUtils.ultimateTargetClass(target);
        Predicate<Method> isCached = methodsOf(caching, target);
        Predicate<Method> isTransactional = methodsOf(transactions, target).and(method -> !new BeanMethod(method, type).isReactive());
        Predicate<Method> changes =
                method -> !new BeanMethod(method, type).cacheOperations(source).allMatch(CacheableOperation.class::isInstance);
        int cachingIndex = proxy.indexOf(caching);
        Predicate<Method> moves;
        if (isNested || cachingIndex < index) {
            moves = isCached.and(isTransactional).and(changes);
            owner.addAdvisor(index + 1, advisor(moves, (MethodInterceptor) call -> interceptor.invoke(call, target)));
        } else if (cachingIndex == index + 1 && OrderComparator.INSTANCE.compare(caching, transactions) == 0) {
            // A hit must not skip any other advice, such as a check of permissions.
            moves = isCached.and(isTransactional).and(changes.negate());
            proxy.addAdvisor(index, advisor(moves, interceptor));
        } else {
            return;
        }
        proxy.replaceAdvisor(caching, advisor(isCached.and(moves.negate()), interceptor));
    }

    private static Predicate<Method> methodsOf(PointcutAdvisor advisor, Object target) {
        return method -> advisor.getPointcut().getMethodMatcher().matches(method, target.getClass());
    }

    private static int indexOfTransactions(Advised proxy) {
        Advisor[] advisors = proxy.getAdvisors();
        return IntStream.range(0, advisors.length).filter(i -> advisors[i].getAdvice() instanceof TransactionInterceptor).findFirst()
                .orElse(-1);
    }

    private static Advisor advisor(Predicate<Method> applies, Advice advice) {
        return new StaticMethodMatcherPointcutAdvisor(advice) {
            private static final long serialVersionUID = 1L;

            @Override
            public boolean matches(Method method, Class<?> type) {
                return applies.test(method);
            }
        };
    }
}
