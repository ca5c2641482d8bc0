package io.tenure.spring.integration;

import io.tenure.DistributedLock;
import io.tenure.ThreadLock;
import io.tenure.internal.runtime.Arguments;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.time.Duration;
import java.util.concurrent.TimeUnit;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.support.AopUtils;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/**
 * Adds the interface {@code DistributedLock} of Spring Integration 7, whose methods take a TTL, to the locks of the registry. It uses a
 * proxy, because the same jar must work with version 6, which lacks the interface.
 */
final class TtlLocks {
    private static final String NAME = "org.springframework.integration.support.locks.DistributedLock";
    private static final ClassLoader LOADER = TtlLocks.class.getClassLoader();
    private static final @Nullable Class<?> TYPE = ClassUtils.isPresent(NAME, LOADER) ? ClassUtils.resolveClassName(NAME, LOADER) : null;

    private TtlLocks() {}

    /** Returns the view, with the methods for a TTL if Spring Integration has them. */
    @SuppressWarnings("ReferenceEquality") // Locks have no equals of their own.
    static ThreadLock extend(ThreadLock view, DistributedLock lock) {
        if (TYPE == null) {
            return view;
        }
        return (ThreadLock) Proxy.newProxyInstance(LOADER, new Class<?>[] {ThreadLock.class, TYPE}, (proxy, method, arguments) -> {
            if (method.getDeclaringClass() == TYPE) {
                return lockWithTtl(lock, method, arguments);
            } else if (ReflectionUtils.isEqualsMethod(method)) {
                return proxy == arguments[0];
            }
            return AopUtils.invokeJoinpointUsingReflection(view, method, arguments);
        });
    }

    private static @Nullable Object lockWithTtl(DistributedLock lock, Method method, Object[] arguments) throws InterruptedException {
        return switch (method.getName()) {
            case "lock" -> {
                lock.expireAfter((Duration) arguments[0]).asJavaLock().lock();
                yield null;
            }
            case "tryLock" -> {
                long wait = TimeUnit.NANOSECONDS.convert(Arguments.present("wait time", (Duration) arguments[0]));
                yield lock.expireAfter((Duration) arguments[1]).asJavaLock().tryLock(wait, TimeUnit.NANOSECONDS);
            }
            default -> throw new UnsupportedOperationException("Tenure's locks lack " + method);
        };
    }
}
