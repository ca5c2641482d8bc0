package io.tenure.spring;

import static java.util.Objects.requireNonNull;

import io.tenure.HeldLock;
import io.tenure.LockTimeoutException;
import io.tenure.Tenure;
import io.tenure.TenureException;
import io.tenure.ThreadLock;
import io.tenure.internal.runtime.Arguments;
import java.lang.reflect.Method;
import java.time.Duration;
import java.util.concurrent.TimeUnit;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.NoSuchBeanDefinitionException;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;
import org.springframework.util.function.SingletonSupplier;

/** Acquires and releases the lock around a method with {@link TenureLock}. */
final class LockAdvice implements MethodInterceptor, SmartInitializingSingleton {
    private static final boolean HAS_TRANSACTIONS = ClassUtils.isPresent(Transactions.REQUIRED_CLASS, LockAdvice.class.getClassLoader());

    /** A release for a try-with-resources statement, so that a loss does not hide the exception of the method. */
    private interface Release extends AutoCloseable {
        @Override
        void close();
    }

    final LockedMethods methods;
    private final BeanFactory beans;
    // Spring creates advice before it can create ordinary beans.
    private final SingletonSupplier<Tenure> client;
    private final SingletonSupplier<TenureProperties> properties;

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
    }

    @Override
    public @Nullable Object invoke(MethodInvocation call) throws Throwable {
        LockedMethod method = requireNonNull(methods.find(call.getMethod(), requireNonNull(call.getThis()).getClass()));
        ThreadLock lock = method.lock(client(), call, beans);
        Duration wait = method.waitFor(properties.obtain().lock().waitFor());
        if (!acquire(lock, wait, call.getMethod())) {
            if (method.skips()) {
                return method.resultIfSkipped();
            }
            throw new LockTimeoutException("someone else holds " + lock + " after " + wait.toMillis() + " ms; retry, or raise waitFor");
        }
        Release release = HAS_TRANSACTIONS && Transactions.unlockAfterCompletion(lock) ? () -> {} : lock::unlock;
        // This handle limits the interrupt to the method, and reports a loss even if the release comes later.
        try (release; HeldLock held = lock.held().reenter()) {
            CurrentLock.enter(method.interruptsOnLoss() ? held.interruptOnLoss() : held);
            try {
                return call.proceed();
            } catch (InterruptedException e) {
                if (method.interruptsOnLoss()) {
                    held.check();
                }
                throw e;
            } finally {
                CurrentLock.leave();
            }
        }
    }

    private Tenure client() {
        try {
            return client.obtain();
        } catch (NoSuchBeanDefinitionException e) {
            throw new TenureException("@TenureLock needs one client; remove tenure.enabled=false, or mark one bean as @Primary", e);
        }
    }

    private static boolean acquire(ThreadLock lock, Duration wait, Method method) throws InterruptedException {
        try {
            return lock.tryLock(TimeUnit.NANOSECONDS.convert(wait), TimeUnit.NANOSECONDS);
        } catch (InterruptedException e) {
            if (ReflectionUtils.declaresException(method, InterruptedException.class)) {
                throw e;
            }
            Thread.currentThread().interrupt();
            throw new TenureException("interrupted while waiting for " + lock, e);
        }
    }
}
