package io.tenure.spring.cache;

import static java.util.Objects.requireNonNull;

import io.tenure.spring.cache.encoding.ValueCodec;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;
import org.aopalliance.intercept.MethodInvocation;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.cache.Cache;
import org.springframework.cache.interceptor.CacheEvictOperation;
import org.springframework.cache.interceptor.CacheInterceptor;
import org.springframework.cache.interceptor.CacheOperation;
import org.springframework.cache.interceptor.CacheOperationInvocationContext;
import org.springframework.cache.interceptor.CacheOperationInvoker;
import org.springframework.cache.interceptor.CacheResolver;
import org.springframework.util.ClassUtils;
import org.springframework.util.function.SingletonSupplier;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/**
 * Replaces Spring's interceptor, to give each annotation of each method call its own {@link InvocationCache}. It repeats evictions with
 * {@code beforeInvocation} after the method, because others can load the old value until then. A transaction does that itself.
 */
final class InvocationInterceptor extends CacheInterceptor {
    private static final long serialVersionUID = 1L;
    private static final boolean HAS_REACTOR =
            ClassUtils.isPresent("reactor.core.publisher.Mono", InvocationInterceptor.class.getClassLoader());
    /** The evictions to repeat for the methods that this thread is running. Those of the innermost method come last. */
    private static final ThreadLocal<List<Runnable>> EVICTIONS = ThreadLocal.withInitial(ArrayList::new);

    private final transient Supplier<ValueCodec> codec;

    InvocationInterceptor(CacheInterceptor original, BeanFactory beans) {
        codec = SingletonSupplier.of(() -> beans.getBean(TenureCacheManager.class).codec);
        configure(original::getErrorHandler, original::getKeyGenerator, original::getCacheResolver, null);
        setCacheOperationSource(original.getCacheOperationSource());
        setBeanFactory(beans);
    }

    /** Takes the annotations from the given target. That may be a proxy which the call has already entered. */
    @Nullable Object invoke(MethodInvocation call, Object target) throws Throwable {
        try {
            return execute(() -> {
                try {
                    return call.proceed();
                } catch (Throwable e) {
                    throw new CacheOperationInvoker.ThrowableWrapper(e);
                }
            }, target, call.getMethod(), call.getArguments());
        } catch (CacheOperationInvoker.ThrowableWrapper e) {
            throw e.getOriginal();
        }
    }

    @Override
    protected Collection<? extends Cache> getCaches(CacheOperationInvocationContext<CacheOperation> context, CacheResolver resolver) {
        Collection<? extends Cache> resolved = super.getCaches(context, resolver);
        List<Cache> caches = new ArrayList<>(resolved.size());
        CacheOperation operation = context.getOperation();
        for (Cache cache : resolved) {
            caches.add(cache instanceof DirectCache own ? new InvocationCache(own.objects, context.getMethod(), operation) : cache);
        }
        return caches;
    }

    @Override
    protected void doEvict(Cache cache, Object key, boolean isImmediate) {
        super.doEvict(cache, key, isImmediate);
        if (cache instanceof InvocationCache own && own.needsSecondEviction()) {
            EVICTIONS.get().add(() -> super.doEvict(cache, key, false));
        }
    }

    @Override
    protected void doClear(Cache cache, boolean isImmediate) {
        super.doClear(cache, isImmediate);
        if (cache instanceof InvocationCache own && own.needsSecondEviction()) {
            EVICTIONS.get().add(() -> super.doClear(cache, false));
        }
    }

    @Override
    protected @Nullable Object execute(CacheOperationInvoker invoker, Object target, Method method, Object[] arguments) {
        List<Runnable> evictions = EVICTIONS.get();
        int outerCount = evictions.size();
        Object result;
        try {
            result = HAS_REACTOR && method.getReturnType() == Flux.class ? executeFlux(invoker, target, method, arguments)
                    : super.execute(invoker, target, method, arguments);
        } catch (Throwable failure) {
            try {
                take(evictions, outerCount).run();
            } catch (RuntimeException e) {
                failure.addSuppressed(e);
            }
            throw failure;
        }
        return evictions.size() == outerCount ? result : runAfter(result, take(evictions, outerCount));
    }

    /** Spring stores the elements only at the end, when the subscriber may have changed them. So the subscriber gets copies. */
    private @Nullable Object executeFlux(CacheOperationInvoker invoker, Object target, Method method, Object[] arguments) {
        AtomicBoolean hasRun = new AtomicBoolean();
        Object result = super.execute(() -> {
            hasRun.set(true);
            return invoker.invoke();
        }, target, method, arguments);
        boolean stores = hasRun.get() && !new BeanMethod(method, AopProxyUtils.ultimateTargetClass(target))
                .ownCacheOperations(requireNonNull(getCacheOperationSource())).allMatch(CacheEvictOperation.class::isInstance);
        return stores && result instanceof Flux<?> flux ? flux.map(codec.get()::copyIfPossible) : result;
    }

    private static Runnable take(List<Runnable> evictions, int outerCount) {
        List<Runnable> tail = evictions.subList(outerCount, evictions.size());
        List<Runnable> own = List.copyOf(tail);
        tail.clear();
        return () -> own.forEach(Runnable::run);
    }

    private static @Nullable Object runAfter(@Nullable Object result, Runnable task) {
        if (result instanceof CompletableFuture<?> future) {
            // A stage skips its action if the caller cancels it, or lets it time out.
            return future.whenComplete((value, error) -> task.run()).copy();
        } else if (HAS_REACTOR && result instanceof Mono<?> mono) {
            return mono.doOnTerminate(task).doOnCancel(task);
        } else if (HAS_REACTOR && result instanceof Flux<?> flux) {
            return flux.doOnTerminate(task).doOnCancel(task);
        }
        task.run();
        return result;
    }
}
