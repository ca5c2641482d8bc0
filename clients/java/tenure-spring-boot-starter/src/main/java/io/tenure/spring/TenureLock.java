package io.tenure.spring;

import io.tenure.DistributedLock;
import io.tenure.HeldLock;
import io.tenure.LockLostException;
import io.tenure.LockTimeoutException;
import io.tenure.Tenure;
import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import java.util.Optional;

/**
 * Runs a method of a bean under a lock. The lock is re-entrant, and {@link CurrentLock} has its fencing token.
 *
 * <pre>
 * &#64;TenureLock("locks/orders/#{#order.id}")
 * &#64;Transactional
 * public void pay(Order order) { ... }
 * </pre>
 *
 * <p>The lock is acquired inside {@code @Async} and {@code @Retryable}, and outside {@code @Transactional}. If a transaction is already
 * open, the lock is released after it completes. If that transaction uses REPEATABLE READ or SERIALIZABLE, only a re-entry is allowed.
 *
 * <p>If the lock is {@linkplain HeldLock#isAtRisk at risk} or lost, the method is interrupted. After that, or after any loss, a transaction
 * rolls back instead of committing, and the call throws a {@link LockLostException}. It also throws if the commit came first,
 * unless {@code @Retryable} would then repeat the transaction.
 *
 * <p>As with {@code @Transactional}, a call through {@code this} bypasses the annotation. The application does not start if the method is
 * private, static or final, is a lifecycle method such as {@code @PostConstruct}, or returns work whose end is unknown, such as a
 * {@code DeferredResult}, an {@code SseEmitter} or a {@code Mono}.
 *
 * <p>The lock is held until a returned {@code CompletableFuture} or {@code CompletionStage} completes. The threads that complete it cannot
 * re-enter the lock, and are not interrupted.
 *
 * <p>A returned {@code Callable}, {@code WebAsyncTask} or {@code StreamingResponseBody} runs under the lock too. A handler of Spring MVC
 * keeps the lock in between. The task of another method acquires it again.
 *
 * <p>A shutdown waits for the method for up to {@code tenure.close-timeout} before Spring destroys any bean, and interrupts it afterwards.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.METHOD, ElementType.ANNOTATION_TYPE})
public @interface TenureLock {
    /**
     * Returns the name, as for {@link Tenure#lock}. It can contain properties in <code>${...}</code>, and expressions in
     * <code>#{...}</code>. These can use parameters as {@code #id} or {@code #p0}, and beans as {@code @name}. They must not be null.
     *
     * <p>Up to 64 names are acquired together, in a way that cannot deadlock.
     */
    String[] value();

    /**
     * Returns how long to wait for other holders, such as {@code 500ms}, {@code 2m} or a property. The default is
     * {@code tenure.lock.wait-for}, or zero with {@link IfHeld#SKIP}.
     */
    String waitFor() default "";

    /** Returns what happens if someone else still holds the lock after the wait. An unreachable cluster is always an error. */
    IfHeld ifHeld() default IfHeld.FAIL;

    /** Returns whether to acquire the {@linkplain DistributedLock#shared read side} of the lock. */
    boolean shared() default false;

    /** Returns the permits of a {@linkplain DistributedLock#permits semaphore}, or 0 for a lock. */
    int permits() default 0;

    /** Returns whether the semaphore is {@linkplain DistributedLock#ephemeral ephemeral}, and so leaves no key when it is idle. */
    boolean ephemeral() default false;

    /**
     * Returns whether to interrupt the method if its lock is at risk or lost, and at the end of a shutdown. Turn it off only for code that
     * an interrupt harms, such as code with a shared {@code FileChannel}. The method can then run beside the next holder.
     */
    boolean interrupt() default true;

    /**
     * Has no effect.
     *
     * @deprecated A loss interrupts the method by default.
     */
    @Deprecated
    boolean interruptOnLoss() default false;

    /**
     * Has no effect.
     *
     * @deprecated A risk interrupts the method by default.
     */
    @Deprecated
    boolean interruptAtRisk() default false;

    /**
     * Has no effect.
     *
     * @deprecated The lock is always held until a returned future completes.
     */
    @Deprecated
    boolean untilComplete() default false;

    /**
     * Returns whether to reload the entities that Hibernate has loaded before the lock. They stay managed, and keep their pending changes.
     * If such a change conflicts with someone else's, the call throws an {@code OptimisticLockingFailureException}.
     */
    boolean reloadEntities() default true;

    /** The reactions to a lock that someone else holds. */
    enum IfHeld {
        /** Throws a {@link LockTimeoutException}. */
        FAIL,
        /** Does not run the method, and returns null or an empty {@link Optional}. The return type must not be primitive. */
        SKIP
    }
}
