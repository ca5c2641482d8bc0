package io.tenure.spring;

import io.tenure.DistributedLock;
import io.tenure.InvalidArgumentException;
import io.tenure.Tenure;
import io.tenure.ThreadLock;
import io.tenure.internal.runtime.Arguments;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Flow;
import java.util.concurrent.Future;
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
import org.springframework.core.ReactiveAdapterRegistry;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.core.env.Environment;
import org.springframework.expression.ExpressionException;
import org.springframework.scheduling.annotation.Async;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** A method with a valid {@link TenureLock}. */
final class LockedMethod {
    private static final Log LOG = LogFactory.getLog(LockedMethod.class);

    private final Method method;
    private final TenureLock annotation;
    private final List<NameTemplate> names;
    private final @Nullable Duration waitFor;
    private final AtomicBoolean hasWarnedOfUncoveredWork = new AtomicBoolean();
    private final AtomicBoolean hasWarnedOfSlowTask = new AtomicBoolean();
    private final AtomicBoolean hasWarnedOfOldSnapshot = new AtomicBoolean();

    private LockedMethod(Method method, TenureLock annotation, Environment environment) {
        this.method = method;
        this.annotation = annotation;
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
            LockedMethod locked = new LockedMethod(method, annotation, environment);
            locked.checkAttributes();
            locked.checkSignature(beanClass);
            return locked;
        } catch (InvalidArgumentException | IllegalArgumentException | ExpressionException e) {
            String name = ClassUtils.getQualifiedMethodName(method);
            throw new InvalidArgumentException("@TenureLock cannot work on " + name + ": " + e.getMessage());
        }
    }

    private void checkAttributes() {
        Arguments.require(!names.isEmpty(), "it needs a name");
        Arguments.require(waitFor == null || !waitFor.isNegative(), "waitFor must not be negative");
        Arguments.require(annotation.permits() >= 0, "permits must not be negative");
        Arguments.require(annotation.permits() == 0 || !annotation.shared(), "set either shared or permits, not both");
        Arguments.require(annotation.permits() > 0 || !annotation.ephemeral(), "ephemeral needs permits");
    }

    private void checkSignature(Class<?> beanClass) {
        int obstacles = method.getModifiers() & (Modifier.PRIVATE | Modifier.STATIC | Modifier.FINAL);
        Arguments.require(obstacles == 0, "Spring cannot intercept a " + Modifier.toString(obstacles) + " method; remove the modifier");
        Arguments.require(!isLifecycleMethod(beanClass),
                "Spring calls initialization and destruction methods without the lock; move the work to a method of another bean");
        Arguments.require(!KotlinDetector.isSuspendingFunction(method), "a suspending function changes its thread; use acquireAsync()");
        Class<?> result = method.getReturnType();
        String tooEarly = "the lock would be released before the returned " + result.getName() + " completes; use acquireAsync()";
        if (holdsUntilComplete()) {
            boolean isStage = returns(CompletableFuture.class) || returns(CompletionStage.class);
            Arguments.require(isStage, "untilComplete needs the return type CompletableFuture or CompletionStage");
        } else if (Future.class.isAssignableFrom(result) || CompletionStage.class.isAssignableFrom(result)) {
            boolean isAsync = Stream.of(method, beanClass).anyMatch(element -> AnnotatedElementUtils.hasAnnotation(element, Async.class));
            Arguments.require(isAsync, tooEarly + ", set untilComplete, or add @Async");
        } else {
            Arguments.require(!isReactive(result), tooEarly);
        }
        boolean canSkip = result == void.class || !result.isPrimitive();
        Arguments.require(!skips() || canSkip, "a skipped call cannot return " + result + "; return an Optional or a wrapper type");
    }

    private boolean isLifecycleMethod(Class<?> beanClass) {
        return Stream.of("jakarta.annotation.PostConstruct", "jakarta.annotation.PreDestroy")
                .anyMatch(name -> AnnotatedElementUtils.isAnnotated(method, name))
                || Stream.of(InitializingBean.class, DisposableBean.class)
                        .anyMatch(type -> type.isAssignableFrom(beanClass) && ClassUtils.hasMethod(type, method));
    }

    private static boolean isReactive(Class<?> type) {
        return Flow.Publisher.class.isAssignableFrom(type) || ReactiveAdapterRegistry.getSharedInstance().getAdapter(type) != null;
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

    boolean interruptsOnLoss() {
        return annotation.interruptOnLoss();
    }

    boolean interruptsAtRisk() {
        return annotation.interruptAtRisk();
    }

    boolean declaresInterrupts() {
        return ReflectionUtils.declaresException(method, InterruptedException.class);
    }

    boolean isShared() {
        return annotation.shared();
    }

    boolean holdsUntilComplete() {
        return annotation.untilComplete();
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

    void warnOfUncoveredWork(Object result) {
        if (!hasWarnedOfUncoveredWork.getAndSet(true)) {
            LOG.warn("@TenureLock on " + ClassUtils.getQualifiedMethodName(method) + " does not cover the work of the returned "
                    + result.getClass().getName() + "; use the return type Callable, or CompletableFuture with untilComplete = true");
        }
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

    void warnOfOldSnapshot() {
        if (!hasWarnedOfOldSnapshot.getAndSet(true)) {
            LOG.warn("@TenureLock on " + ClassUtils.getQualifiedMethodName(method) + " acquired its lock in a running transaction with "
                    + "REPEATABLE READ or SERIALIZABLE, which can miss the previous holder's changes; "
                    + "annotate the method that starts the transaction, or use READ COMMITTED");
        }
    }
}
