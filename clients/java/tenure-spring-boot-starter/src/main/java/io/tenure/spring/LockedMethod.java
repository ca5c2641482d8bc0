package io.tenure.spring;

import io.tenure.DistributedLock;
import io.tenure.InvalidArgumentException;
import io.tenure.Tenure;
import io.tenure.ThreadLock;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.spring.ReturnedWork;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Stream;
import org.aopalliance.intercept.MethodInvocation;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.InitializingBean;
import org.springframework.boot.convert.DurationStyle;
import org.springframework.core.KotlinDetector;
import org.springframework.core.Ordered;
import org.springframework.core.ReactiveAdapterRegistry;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.core.env.Environment;
import org.springframework.expression.ExpressionException;
import org.springframework.scheduling.annotation.Async;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** A method with a valid {@link TenureLock}. */
final class LockedMethod {
    /** The order of the advice: after method security, so that refused callers take no lock, and before transactions and caches. */
    static final int ORDER = Ordered.LOWEST_PRECEDENCE - 1000;
    static final String LIFECYCLE_REFUSAL =
            "Spring calls initialization and destruction methods without the lock; move the work to a method of another bean";
    private static final Log LOG = LogFactory.getLog(LockedMethod.class);

    final Method method;
    final Class<?> beanClass;
    private final String description;
    private final TenureLock annotation;
    private final List<NameTemplate> names;
    private final @Nullable Duration waitFor;
    private final AtomicBoolean hasWarnedOfSlowTask = new AtomicBoolean();

    private LockedMethod(Method method, Class<?> beanClass, TenureLock annotation, Environment environment) {
        this.method = method;
        this.beanClass = beanClass;
        this.annotation = annotation;
        description = "@TenureLock on " + ClassUtils.getQualifiedMethodName(method);
        names = Stream.of(annotation.value()).map(name -> new NameTemplate(environment.resolveRequiredPlaceholders(name), method)).toList();
        String wait = environment.resolveRequiredPlaceholders(annotation.waitFor());
        waitFor = wait.isEmpty() ? null : DurationStyle.detectAndParse(wait);
    }

    /** Returns null if the method has no annotation. */
    static @Nullable LockedMethod of(Method method, Class<?> beanClass, Environment environment) {
        TenureLock annotation = AnnotatedElementUtils.findMergedAnnotation(method, TenureLock.class);
        if (annotation == null) {
            return null;
        }
        try {
            LockedMethod locked = new LockedMethod(method, beanClass, annotation, environment);
            locked.checkAttributes();
            locked.checkSignature();
            return locked;
        } catch (InvalidArgumentException | IllegalArgumentException | ExpressionException e) {
            throw refusal(method, e.getMessage());
        }
    }

    static InvalidArgumentException refusal(Method method, @Nullable String reason) {
        return new InvalidArgumentException("@TenureLock cannot work on " + ClassUtils.getQualifiedMethodName(method) + ": " + reason);
    }

    private void checkAttributes() {
        Arguments.require(!names.isEmpty(), "it needs a name");
        Arguments.require(waitFor == null || !waitFor.isNegative(), "waitFor must not be negative");
        Arguments.require(annotation.permits() >= 0, "permits must not be negative");
        Arguments.require(annotation.permits() == 0 || !annotation.shared(), "set either shared or permits, not both");
        Arguments.require(annotation.permits() > 0 || !annotation.ephemeral(), "ephemeral needs permits");
    }

    private void checkSignature() {
        int obstacles = method.getModifiers() & (Modifier.PRIVATE | Modifier.STATIC | Modifier.FINAL);
        Arguments.require(obstacles == 0, "Spring cannot intercept a " + Modifier.toString(obstacles) + " method; remove the modifier");
        Arguments.require(!isLifecycleMethod(), LIFECYCLE_REFUSAL);
        Arguments.require(!KotlinDetector.isSuspendingFunction(method), "a suspending function changes its thread; use acquireAsync()");
        Class<?> result = method.getReturnType();
        Class<?> uncovered = isReactive(result) ? result : ReturnedWork.findUncovered(method, isAsync(), true);
        if (uncovered != null) {
            throw new InvalidArgumentException(ReturnedWork.describe(uncovered));
        }
        boolean canSkip = result == void.class || !result.isPrimitive();
        Arguments.require(!skips() || canSkip, "a skipped call cannot return " + result + "; return an Optional or a wrapper type");
    }

    private boolean isAsync() {
        return Stream.of(method, beanClass).anyMatch(element -> AnnotatedElementUtils.hasAnnotation(element, Async.class));
    }

    private boolean isLifecycleMethod() {
        return Stream.of("jakarta.annotation.PostConstruct", "jakarta.annotation.PreDestroy")
                .anyMatch(name -> AnnotatedElementUtils.isAnnotated(method, name))
                || Stream.of(InitializingBean.class, DisposableBean.class)
                        .anyMatch(type -> type.isAssignableFrom(beanClass) && ClassUtils.hasMethod(type, method));
    }

    private static boolean isReactive(Class<?> type) {
        return !CompletionStage.class.isAssignableFrom(type) && ReactiveAdapterRegistry.getSharedInstance().getAdapter(type) != null;
    }

    List<String> names(MethodInvocation call, BeanFactory beans) {
        return names.stream().map(name -> name.evaluate(call, beans)).toList();
    }

    ThreadLock lock(Tenure tenure, List<String> lockNames) {
        DistributedLock lock = tenure.lock(lockNames.get(0)).and(lockNames.toArray(String[]::new));
        if (annotation.shared()) {
            lock = lock.shared();
        } else if (annotation.permits() > 0) {
            lock = lock.permits(annotation.permits());
        }
        return (annotation.ephemeral() ? lock.ephemeral() : lock).asUpgradableLock();
    }

    Duration waitFor(Duration usual) {
        return Objects.requireNonNullElse(waitFor, skips() ? Duration.ZERO : usual);
    }

    boolean skips() {
        return annotation.ifHeld() == TenureLock.IfHeld.SKIP;
    }

    boolean interrupts() {
        return annotation.interrupt();
    }

    /** The holders of a semaphore run side by side, so they cannot rely on each other's changes. */
    boolean excludesOthers() {
        return annotation.permits() <= 1;
    }

    boolean declaresInterrupts() {
        return ReflectionUtils.declaresException(method, InterruptedException.class);
    }

    boolean isShared() {
        return annotation.shared();
    }

    boolean reloadsEntities() {
        return annotation.reloadEntities();
    }

    boolean is(Method other) {
        return method.equals(other);
    }

    boolean returns(Class<?> type) {
        return method.getReturnType() == type;
    }

    void warnOfSlowTask(ThreadLock lock) {
        if (!hasWarnedOfSlowTask.getAndSet(true)) {
            LOG.warn("the task that " + ClassUtils.getQualifiedMethodName(method) + " returned still holds " + lock
                    + "; if it waits for another thread that needs this lock, do that work on the task's thread, "
                    + "or move @TenureLock to a method that returns no task");
        }
    }

    @Nullable Object resultIfSkipped() {
        return method.getReturnType() == Optional.class ? Optional.empty() : null;
    }

    @Override
    public String toString() {
        return description;
    }
}
