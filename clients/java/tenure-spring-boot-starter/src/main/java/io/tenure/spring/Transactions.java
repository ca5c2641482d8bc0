package io.tenure.spring;

import io.tenure.LockLostException;
import io.tenure.Subscription;
import io.tenure.ThreadLock;
import io.tenure.spring.internal.EarlyPostProcessor;
import java.util.ArrayList;
import java.util.List;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Ties locks to the transactions of Spring. This class is loaded only if the application has spring-tx. */
final class Transactions implements EarlyPostProcessor {
    static final String REQUIRED_CLASS = "org.springframework.transaction.support.TransactionSynchronizationManager";

    /** Handles a transaction that began before the lock. Returns false if there is none. */
    static boolean unlockAfterCompletion(ThreadLock lock, Subscription unlock) {
        boolean isOpen = TransactionSynchronizationManager.isActualTransactionActive()
                && TransactionSynchronizationManager.isSynchronizationActive();
        if (isOpen) {
            TransactionSynchronizationManager.registerSynchronization(new Unlock(lock, unlock));
        }
        return isOpen;
    }

    /** Handles transactions that begin under a lock. A listener also sees those of other beans and of templates, unlike advice. */
    @Override
    public Object postProcessBeforeInitialization(Object bean, String name) {
        if (bean instanceof AbstractPlatformTransactionManager manager) {
            List<TransactionExecutionListener> listeners = new ArrayList<>(manager.getTransactionExecutionListeners());
            listeners.add(new CommitCheck());
            manager.setTransactionExecutionListeners(listeners);
        }
        return bean;
    }

    /** Rolls back if a lock of the calling methods or of the transaction is lost. It runs after the callbacks, which can be slow. */
    private static final class CommitCheck implements TransactionExecutionListener {
        @Override
        public void beforeCommit(TransactionExecution transaction) {
            CurrentLock.checkAll();
            if (TransactionSynchronizationManager.isSynchronizationActive()) {
                for (TransactionSynchronization callback : TransactionSynchronizationManager.getSynchronizations()) {
                    if (callback instanceof Unlock unlock) {
                        unlock.lock.held().check();
                    }
                }
            }
        }
    }

    /** Is no record, because Spring keeps these in a set, and each one must unlock. */
    private static final class Unlock implements TransactionSynchronization {
        private final ThreadLock lock;
        private final Subscription unlock;

        Unlock(ThreadLock lock, Subscription unlock) {
            this.lock = lock;
            this.unlock = unlock;
        }

        /** A manager that is not a bean has no {@link CommitCheck}. */
        @Override
        public void beforeCommit(boolean readOnly) {
            lock.held().check();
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
