package io.tenure.lock4j;

import com.baomidou.lock.LockFailureStrategy;
import com.baomidou.lock.LockInfo;
import com.baomidou.lock.LockKeyBuilder;
import com.baomidou.lock.LockTemplate;
import com.baomidou.lock.aop.LockInterceptor;
import com.baomidou.lock.executor.LockExecutor;
import com.baomidou.lock.spring.boot.autoconfigure.Lock4jProperties;
import io.tenure.HeldLock;
import io.tenure.internal.spring.EntityReloader;
import java.util.List;
import org.aopalliance.intercept.MethodInvocation;
import org.jspecify.annotations.Nullable;

/** Starts an {@link AnnotatedCall} for each call of a method with {@code @Lock4j}. The superclass builds the key, and handles a timeout. */
final class AnnotationInterceptor extends LockInterceptor {
    private final @Nullable EntityReloader reloader;

    AnnotationInterceptor(LockTemplate template, List<LockKeyBuilder> keys, List<LockFailureStrategy> failures, Lock4jProperties properties,
            @Nullable EntityReloader reloader) {
        super(new AnnotationTemplate(template), keys, failures, properties);
        this.reloader = reloader;
    }

    @Override
    public @Nullable Object invoke(MethodInvocation invocation) throws Throwable {
        try (AnnotatedCall call = new AnnotatedCall(invocation, reloader)) {
            return super.invoke(call);
        }
    }

    /** Sees only the acquisitions of annotations, so that further locks inside a method work as usual. */
    private static final class AnnotationTemplate extends LockTemplate {
        private final LockTemplate template;

        AnnotationTemplate(LockTemplate template) {
            this.template = template;
        }

        @Override
        @SuppressWarnings("rawtypes") // The signature is that of lock4j.
        public @Nullable LockInfo lock(String key, long expire, long acquireTimeout, Class<? extends LockExecutor> executor) {
            return AnnotatedCall.innermost().acquire(template, () -> template.lock(key, expire, acquireTimeout, executor));
        }

        /** The call releases a lock of Tenure itself. */
        @Override
        public boolean releaseLock(LockInfo info) {
            return info.getLockInstance() instanceof HeldLock || template.releaseLock(info);
        }
    }
}
