package io.tenure.lock4j;

import com.baomidou.lock.LockFailureStrategy;
import com.baomidou.lock.LockInfo;
import com.baomidou.lock.LockKeyBuilder;
import com.baomidou.lock.LockTemplate;
import com.baomidou.lock.annotation.Lock4j;
import com.baomidou.lock.aop.LockInterceptor;
import com.baomidou.lock.executor.LockExecutor;
import com.baomidou.lock.spring.boot.autoconfigure.Lock4jProperties;
import java.util.List;
import org.aopalliance.intercept.MethodInvocation;
import org.jspecify.annotations.Nullable;
import org.springframework.core.annotation.AnnotatedElementUtils;

/** Tells the executor about {@code autoRelease = false}, which lock4j does not. The next request on a pooled thread must not re-enter. */
final class KeepingInterceptor extends LockInterceptor {
    private static final ThreadLocal<Boolean> IS_KEEPING = new ThreadLocal<>();

    private final LockInterceptor keeping;

    KeepingInterceptor(LockTemplate template, List<LockKeyBuilder> keys, List<LockFailureStrategy> failures, Lock4jProperties properties) {
        super(template, keys, failures, properties);
        keeping = new LockInterceptor(new KeepingTemplate(template), keys, failures, properties);
    }

    /** Returns whether the calling thread is acquiring a lock that it will not release. */
    static boolean isKeeping() {
        return IS_KEEPING.get() != null;
    }

    @Override
    public void afterPropertiesSet() {
        super.afterPropertiesSet();
        keeping.afterPropertiesSet();
    }

    @Override
    public @Nullable Object invoke(MethodInvocation call) throws Throwable {
        Lock4j annotation = AnnotatedElementUtils.findMergedAnnotation(call.getMethod(), Lock4j.class);
        return annotation == null || annotation.autoRelease() ? super.invoke(call) : keeping.invoke(call);
    }

    /** Marks only the acquisition, so that further locks inside the method work as usual. */
    private static final class KeepingTemplate extends LockTemplate {
        private final LockTemplate template;

        KeepingTemplate(LockTemplate template) {
            this.template = template;
        }

        @Override
        @SuppressWarnings("rawtypes") // The signature is that of lock4j.
        public @Nullable LockInfo lock(String key, long expire, long acquireTimeout, Class<? extends LockExecutor> executor) {
            IS_KEEPING.set(true);
            try {
                return template.lock(key, expire, acquireTimeout, executor);
            } finally {
                IS_KEEPING.remove();
            }
        }
    }
}
