package io.tenure.lock4j;

import static java.util.Objects.requireNonNull;

import com.baomidou.lock.LockFailureStrategy;
import com.baomidou.lock.LockInfo;
import com.baomidou.lock.LockKeyBuilder;
import com.baomidou.lock.LockTemplate;
import com.baomidou.lock.annotation.Lock4j;
import com.baomidou.lock.aop.LockInterceptor;
import com.baomidou.lock.executor.LockExecutor;
import com.baomidou.lock.spring.boot.autoconfigure.Lock4jProperties;
import io.tenure.ClosedException;
import io.tenure.HeldLock;
import io.tenure.Subscription;
import java.util.List;
import org.aopalliance.intercept.MethodInvocation;
import org.jspecify.annotations.Nullable;
import org.springframework.core.annotation.AnnotatedElementUtils;

/**
 * Runs methods with {@code @Lock4j}. It registers them with the client, so that a shutdown waits for them. It also tells the executor about
 * {@code autoRelease = false}, which lock4j does not. The next request on a pooled thread must not re-enter such a lock.
 */
final class AnnotationInterceptor extends LockInterceptor {
    /** The innermost call of each thread. */
    private static final ThreadLocal<@Nullable Call> CALL = new ThreadLocal<>();

    private final UncoveredWork uncovered = new UncoveredWork();

    private static final class Call {
        boolean keepsLock;
        boolean isAcquiring;
        Subscription cover = () -> {};
    }

    AnnotationInterceptor(
            LockTemplate template, List<LockKeyBuilder> keys, List<LockFailureStrategy> failures, Lock4jProperties properties) {
        super(new AnnotationTemplate(template), keys, failures, properties);
    }

    /** Returns whether the calling thread is acquiring a lock that it will not release. */
    static boolean isKeeping() {
        Call call = CALL.get();
        return call != null && call.isAcquiring && call.keepsLock;
    }

    @Override
    public @Nullable Object invoke(MethodInvocation invocation) throws Throwable {
        Lock4j annotation = AnnotatedElementUtils.findMergedAnnotation(invocation.getMethod(), Lock4j.class);
        Call outer = CALL.get();
        Call call = new Call();
        call.keepsLock = annotation != null && !annotation.autoRelease();
        CALL.set(call);
        try {
            // A kept lock or an outer lock can cover what this call does not.
            if (call.keepsLock || outer != null) {
                return super.invoke(invocation);
            }
            uncovered.checkCaller(invocation.getMethod());
            Object result = super.invoke(invocation);
            uncovered.checkResult(invocation.getMethod(), result);
            return result;
        } finally {
            CALL.set(outer);
            call.cover.close();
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
            Call call = requireNonNull(CALL.get());
            call.isAcquiring = true;
            LockInfo info = template.lock(key, expire, acquireTimeout, executor);
            call.isAcquiring = false;
            if (info != null && info.getLockInstance() instanceof HeldLock) {
                try {
                    call.cover = ((HeldLock) info.getLockInstance()).coverWork();
                } catch (ClosedException e) {
                    template.releaseLock(info);
                    throw e;
                }
            }
            return info;
        }

        @Override
        public boolean releaseLock(LockInfo info) {
            return template.releaseLock(info);
        }
    }
}
