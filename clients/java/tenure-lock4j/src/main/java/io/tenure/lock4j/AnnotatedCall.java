package io.tenure.lock4j;

import static java.util.Objects.requireNonNull;

import com.baomidou.lock.LockInfo;
import com.baomidou.lock.LockTemplate;
import com.baomidou.lock.annotation.Lock4j;
import io.tenure.HeldLock;
import io.tenure.LockLostException;
import io.tenure.Loss;
import io.tenure.Subscription;
import io.tenure.TenureException;
import io.tenure.ThreadLock;
import io.tenure.internal.locks.AnnotatedWork;
import io.tenure.internal.locks.LockedWork;
import io.tenure.internal.spring.CallerTransaction;
import io.tenure.internal.spring.EarlierReads;
import io.tenure.internal.spring.EntityReloader;
import io.tenure.internal.spring.MethodResult;
import io.tenure.internal.spring.Retries;
import io.tenure.internal.spring.ReturnedWork;
import java.lang.reflect.AccessibleObject;
import java.lang.reflect.Method;
import java.util.Collections;
import java.util.List;
import java.util.function.Supplier;
import org.aopalliance.intercept.MethodInvocation;
import org.jspecify.annotations.Nullable;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.util.ClassUtils;

/**
 * One call of a method with {@code @Lock4j}. The interceptor of lock4j acquires the lock, and then calls {@link #proceed}, which runs the
 * method under it. The executor finds the call through its thread, because lock4j passes it only the key and the times.
 */
final class AnnotatedCall implements MethodInvocation, AutoCloseable {
    private static final boolean HAS_TRANSACTIONS =
            ClassUtils.isPresent(CallerTransaction.REQUIRED_CLASS, AnnotatedCall.class.getClassLoader());
    private static final ThreadLocal<@Nullable AnnotatedCall> INNERMOST = new ThreadLocal<>();

    /** With {@code autoRelease = false}, the lock suppresses duplicates for a time, and is not tied to the method. */
    final boolean keepsLock;
    private final MethodInvocation invocation;
    private final @Nullable AnnotatedCall outer = INNERMOST.get();
    /** Is null without the starter. */
    private final @Nullable EntityReloader reloader;
    private boolean isAcquiring;
    private boolean hasEarlierEntities;
    private List<String> staleNames = Collections.emptyList();
    /** Is null if the lock is from another executor. */
    private @Nullable HeldLock held;
    private Subscription release = () -> {};

    AnnotatedCall(MethodInvocation invocation, @Nullable EntityReloader reloader) {
        this.invocation = invocation;
        this.reloader = reloader;
        keepsLock = keepsLock(invocation.getMethod());
        INNERMOST.set(this);
    }

    static boolean keepsLock(Method method) {
        Lock4j annotation = AnnotatedElementUtils.findMergedAnnotation(method, Lock4j.class);
        return annotation != null && !annotation.autoRelease();
    }

    static AnnotatedCall innermost() {
        return requireNonNull(INNERMOST.get());
    }

    /** Returns null unless the calling thread is acquiring the lock of an annotation. */
    static @Nullable AnnotatedCall acquiring() {
        AnnotatedCall call = INNERMOST.get();
        return call != null && call.isAcquiring ? call : null;
    }

    @Nullable LockInfo acquire(LockTemplate template, Supplier<@Nullable LockInfo> acquisition) {
        isAcquiring = true;
        LockInfo info = acquisition.get();
        isAcquiring = false;
        if (info != null && info.getLockInstance() instanceof HeldLock) {
            HeldLock lock = (HeldLock) info.getLockInstance();
            held = lock;
            release = () -> release(template, info, lock);
        }
        return info;
    }

    private static void release(LockTemplate template, LockInfo info, HeldLock lock) {
        boolean wasHeld = lock.isHeld();
        if (!template.releaseLock(info)) {
            if (!wasHeld) {
                lock.check();
            }
            throw new LockLostException(new Loss(lock.toString(), Loss.Kind.CLAIM_DELETED, ""));
        }
    }

    /** Throws if the method would work on data from before the lock. */
    void checkEarlierReads(ThreadLock lock, String name) {
        List<String> names = Collections.singletonList(name);
        if (!HAS_TRANSACTIONS || CallerTransaction.isReentry(lock, names)) {
            return;
        } else if (CallerTransaction.isSuspendedBy(getMethod(), requireNonNull(getThis()).getClass())) {
            staleNames = names;
        } else if (CallerTransaction.keepsSnapshot()) {
            throw EarlierReads.snapshotError(toString());
        } else if (EarlierReads.hasEntities(CallerTransaction.resources())) {
            if (reloader == null) {
                throw new TenureException(this + " cannot reload the JPA entities from before the lock, so updates could be lost; add "
                        + "tenure-spring-boot-starter, lock before you load them, or set spring.jpa.open-in-view=false");
            }
            hasEarlierEntities = true;
        }
    }

    @Override
    @SuppressWarnings("try") // Java 8 needs a variable for each resource.
    public @Nullable Object proceed() throws Throwable {
        HeldLock lock = held;
        if (lock == null) {
            return invocation.proceed();
        } else if (keepsLock) {
            try (Subscription unused = lock.coverWork()) {
                return invocation.proceed();
            }
        }
        LockedWork work = new LockedWork(lock);
        Subscription unlock = AnnotatedWork.coverUntil(lock, release);
        Subscription unlockNow = HAS_TRANSACTIONS ? CallerTransaction.defer(unlock, work, staleNames) : unlock;
        MethodResult result = new MethodResult();
        // The second handle limits a shutdown's interrupt to the method, and reports a loss even if the release comes later.
        try (Subscription unused = unlockNow; HeldLock handle = lock.reenter()) {
            work.cover(handle, true);
            if (!unlockNow.equals(unlock)) {
                ReturnedWork.checkIsFinished(lock, toString());
            }
            if (hasEarlierEntities) {
                requireNonNull(reloader).reload(handle, toString());
            }
            return work.run(true, () -> result.record(ReturnedWork.cover(invocation.proceed(), getMethod(), lock, toString())));
        } catch (LockLostException e) {
            if (HAS_TRANSACTIONS && Retries.wouldRepeatCommit(getMethod(), requireNonNull(getThis()).getClass())) {
                return result.despite(e);
            }
            throw e;
        }
    }

    @Override
    public void close() {
        INNERMOST.set(outer);
    }

    @Override
    public Method getMethod() {
        return invocation.getMethod();
    }

    @Override
    public Object[] getArguments() {
        return invocation.getArguments();
    }

    @Override
    public @Nullable Object getThis() {
        return invocation.getThis();
    }

    @Override
    public AccessibleObject getStaticPart() {
        return invocation.getStaticPart();
    }

    @Override
    public String toString() {
        return "@Lock4j on " + ClassUtils.getQualifiedMethodName(getMethod());
    }
}
