package io.tenure.internal.spring;

import io.tenure.LockLostException;
import io.tenure.Subscription;
import io.tenure.ThreadLock;
import io.tenure.internal.locks.AnnotatedWork;
import io.tenure.internal.locks.LockedWork;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.jspecify.annotations.Nullable;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.AnnotationTransactionAttributeSource;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Ties a lock to a transaction that began before it. This class is loaded only if the application has spring-tx. */
public final class CallerTransaction {
    public static final String REQUIRED_CLASS = "org.springframework.transaction.support.TransactionSynchronizationManager";
    private static final AnnotationTransactionAttributeSource ANNOTATIONS = new AnnotationTransactionAttributeSource(false);

    private CallerTransaction() {}

    /** Returns true if the thread holds all the names, and has no stale reads from before it acquired them. */
    public static boolean isReentry(ThreadLock lock, List<String> names) {
        StaleNames stale = StaleNames.find();
        return AnnotatedWork.holdsAllNames(lock) && (stale == null || names.stream().noneMatch(stale.names::contains));
    }

    /** Returns true if the thread's reads may not see later commits. */
    public static boolean keepsSnapshot() {
        if (TransactionSynchronizationManager.isActualTransactionActive() && !TransactionSynchronizationManager.isSynchronizationActive()) {
            // The transaction has completed, and Spring is calling its listeners.
            return false;
        }
        Integer declared = TransactionSynchronizationManager.getCurrentTransactionIsolationLevel();
        if (declared != null && TransactionSynchronizationManager.isActualTransactionActive()) {
            return declared > TransactionDefinition.ISOLATION_READ_COMMITTED;
        }
        return EarlierReads.keepsSnapshot(resources());
    }

    public static List<Object> resources() {
        return new ArrayList<>(TransactionSynchronizationManager.getResourceMap().values());
    }

    /** Returns true if the method gets its own connection and entities. Without a transaction, it shares those of open-in-view. */
    public static boolean isSuspendedBy(Method method, Class<?> beanClass) {
        TransactionDefinition own = declaredBy(method, beanClass);
        return own != null && TransactionSynchronizationManager.isActualTransactionActive()
                && (own.getPropagationBehavior() == TransactionDefinition.PROPAGATION_REQUIRES_NEW
                        || own.getPropagationBehavior() == TransactionDefinition.PROPAGATION_NOT_SUPPORTED);
    }

    public static @Nullable TransactionDefinition declaredBy(Method method, Class<?> beanClass) {
        return ANNOTATIONS.getTransactionAttribute(method, beanClass);
    }

    /**
     * Leaves the unlock to an open transaction, and returns what remains to do after the method. The transaction has read data before it
     * acquired the stale names.
     */
    public static Subscription defer(Subscription unlock, LockedWork work, List<String> staleNames) {
        if (!TransactionSynchronizationManager.isActualTransactionActive()
                || !TransactionSynchronizationManager.isSynchronizationActive()) {
            return unlock;
        }
        TransactionSynchronizationManager.registerSynchronization(new Unlock(unlock, work));
        if (!staleNames.isEmpty()) {
            StaleNames.ofTransaction().names.addAll(staleNames);
        }
        return () -> {};
    }

    /** Throws if the transaction must not commit. */
    public static void checkLocks() {
        if (TransactionSynchronizationManager.isSynchronizationActive()) {
            TransactionSynchronizationManager.getSynchronizations().stream().filter(Unlock.class::isInstance).map(Unlock.class::cast)
                    .forEach(unlock -> unlock.work.check());
        }
    }

    /** Is bound to the thread while its transaction is the current one. */
    private static final class StaleNames implements TransactionSynchronization {
        final Set<String> names = new HashSet<>();

        static @Nullable StaleNames find() {
            return (StaleNames) TransactionSynchronizationManager.getResource(StaleNames.class);
        }

        static StaleNames ofTransaction() {
            StaleNames stale = find();
            if (stale == null) {
                stale = new StaleNames();
                TransactionSynchronizationManager.registerSynchronization(stale);
                stale.resume();
            }
            return stale;
        }

        @Override
        public void resume() {
            TransactionSynchronizationManager.bindResource(StaleNames.class, this);
        }

        @Override
        public void suspend() {
            TransactionSynchronizationManager.unbindResource(StaleNames.class);
        }

        @Override
        public void afterCompletion(int status) {
            suspend();
        }
    }

    private static final class Unlock implements TransactionSynchronization {
        private final Subscription unlock;
        private final LockedWork work;

        Unlock(Subscription unlock, LockedWork work) {
            this.unlock = unlock;
            this.work = work;
        }

        @Override
        public void beforeCommit(boolean readOnly) {
            work.check();
        }

        @Override
        public void afterCompletion(int status) {
            try {
                unlock.close();
            } catch (LockLostException e) {
                // After a rollback, the loss did no harm. Otherwise, Spring logs it.
                if (status != STATUS_ROLLED_BACK) {
                    throw e;
                }
            }
        }
    }
}
