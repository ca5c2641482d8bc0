package io.tenure.spring.cache;

import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.cache.Cache;
import org.springframework.cache.interceptor.CacheInterceptor;
import org.springframework.cache.interceptor.CacheOperation;
import org.springframework.cache.interceptor.CacheOperationInvocationContext;
import org.springframework.cache.interceptor.CacheResolver;
import org.springframework.cache.interceptor.CacheableOperation;

/** Replaces Spring's interceptor, to give each annotation of each method call its own {@link InvocationCache}. */
final class InvocationInterceptor extends CacheInterceptor {
    private static final long serialVersionUID = 1L;

    InvocationInterceptor(CacheInterceptor original, BeanFactory beans) {
        configure(original::getErrorHandler, original::getKeyGenerator, original::getCacheResolver, null);
        setCacheOperationSource(original.getCacheOperationSource());
        setBeanFactory(beans);
    }

    @Override
    protected Collection<? extends Cache> getCaches(CacheOperationInvocationContext<CacheOperation> context, CacheResolver resolver) {
        Collection<? extends Cache> resolved = super.getCaches(context, resolver);
        List<Cache> caches = new ArrayList<>(resolved.size());
        boolean isLoad = context.getOperation() instanceof CacheableOperation;
        for (Cache cache : resolved) {
            caches.add(cache instanceof DirectCache own ? new InvocationCache(own.objects, context.getMethod(), isLoad) : cache);
        }
        return caches;
    }
}
