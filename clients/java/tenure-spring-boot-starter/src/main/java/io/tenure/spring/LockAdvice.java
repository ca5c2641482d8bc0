package io.tenure.spring;

import static java.util.Objects.requireNonNull;

import io.tenure.LockLostException;
import io.tenure.Tenure;
import io.tenure.TenureException;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.spring.MethodResult;
import io.tenure.internal.spring.Retries;
import java.time.Duration;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.NoSuchBeanDefinitionException;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.util.function.SingletonSupplier;

/** Intercepts methods with {@link TenureLock}, and starts a {@link LockedCall} for each call. */
final class LockAdvice implements MethodInterceptor, SmartInitializingSingleton {
    final LockedMethods methods;
    private final BeanFactory beans;
    // Spring creates advice before it can create ordinary beans.
    private final SingletonSupplier<Tenure> client;
    private final SingletonSupplier<TenureProperties> properties;
    private volatile boolean isDisabled;

    LockAdvice(BeanFactory beans, LockedMethods methods) {
        this.beans = beans;
        this.methods = methods;
        client = SingletonSupplier.of(() -> beans.getBean(Tenure.class));
        properties = SingletonSupplier.of(() -> beans.getBean(TenureProperties.class));
    }

    /** The first call may come during the shutdown, when Spring no longer returns beans. */
    @Override
    public void afterSingletonsInstantiated() {
        Arguments.nanos("property tenure.lock.wait-for", properties.obtain().lock().waitFor());
        beans.getBeanProvider(Tenure.class).ifUnique(tenure -> client.obtain());
        if (LockedCall.HAS_TRANSACTIONS) {
            methods.all().forEach(method -> Transactions.checkOrder(method, beans));
        }
    }

    /** Is only for slice tests whose client is a mock. */
    void disable() {
        isDisabled = true;
    }

    @Override
    public @Nullable Object invoke(MethodInvocation call) throws Throwable {
        if (isDisabled) {
            return call.proceed();
        }
        LockedMethod method = requireNonNull(methods.find(call.getMethod(), requireNonNull(call.getThis()).getClass()));
        Duration wait = method.waitFor(properties.obtain().lock().waitFor());
        LockedCall locked = new LockedCall(method, client(), method.names(call, beans), wait);
        MethodResult result = new MethodResult();
        try {
            return locked.acquireAndRun(true, () -> result.record(new DeferredWork(locked).cover(call.proceed())));
        } catch (LockLostException e) {
            if (LockedCall.HAS_TRANSACTIONS && Retries.wouldRepeatCommit(method.method, method.beanClass)) {
                return result.despite(e);
            }
            throw e;
        }
    }

    private Tenure client() {
        try {
            return client.obtain();
        } catch (NoSuchBeanDefinitionException e) {
            throw new TenureException("@TenureLock needs one client; remove tenure.enabled=false, or mark one bean as @Primary", e);
        }
    }
}
