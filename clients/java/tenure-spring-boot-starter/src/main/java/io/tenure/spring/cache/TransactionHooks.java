package io.tenure.spring.cache;

import io.tenure.internal.cache.SharedCaches;
import io.tenure.internal.cache.Version;
import java.util.List;
import org.jspecify.annotations.Nullable;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Gives each of Spring's transactions a {@link CacheTransaction}, and tells it how the transaction ends. */
final class TransactionHooks implements TransactionExecutionListener {
    static final String ENTITY_MANAGER_HOLDER = "org.springframework.orm.jpa.EntityManagerHolder";

    private final SharedCaches shared;
    private final Origins origins;

    TransactionHooks(SharedCaches shared, Origins origins) {
        this.shared = shared;
        this.origins = origins;
    }

    static boolean canWrite() {
        return TransactionSynchronizationManager.isActualTransactionActive()
                && !TransactionSynchronizationManager.isCurrentTransactionReadOnly();
    }

    static List<Object> entityManagers() {
        return TransactionSynchronizationManager.getResourceMap().values().stream()
                .filter(resource -> resource.getClass().getName().equals(ENTITY_MANAGER_HOLDER)).toList();
    }

    /** The start of a transaction is unknown if its manager is not a bean. */
    static @Nullable CacheTransaction current(SharedCaches shared) {
        return findOrRegister(shared, Version.UNKNOWN);
    }

    @Override
    public void afterBegin(TransactionExecution execution, @Nullable Throwable failure) {
        findOrRegister(shared, shared.version());
        origins.beginTransaction();
    }

    /** Spring 6.1 does not call {@link Synchronization#savepointRollback}. */
    @Override
    public void beforeRollback(TransactionExecution execution) {
        CacheTransaction transaction = current(shared);
        if (transaction != null) {
            transaction.discardValues();
        }
    }

    private static @Nullable CacheTransaction findOrRegister(SharedCaches shared, Version start) {
        if (!TransactionSynchronizationManager.isActualTransactionActive()
                || !TransactionSynchronizationManager.isSynchronizationActive()) {
            return null;
        }
        for (TransactionSynchronization registered : TransactionSynchronizationManager.getSynchronizations()) {
            if (registered instanceof Synchronization own && own.shared.equals(shared)) {
                return own.transaction;
            }
        }
        CacheTransaction transaction = new CacheTransaction(start, canWrite(), shared.newGuards());
        Integer isolation = TransactionSynchronizationManager.getCurrentTransactionIsolationLevel();
        if (isolation != null && isolation == TransactionDefinition.ISOLATION_READ_UNCOMMITTED) {
            transaction.discardValues();
        }
        TransactionSynchronizationManager.registerSynchronization(new Synchronization(shared, transaction));
        return transaction;
    }

    private record Synchronization(SharedCaches shared, CacheTransaction transaction) implements TransactionSynchronization {
        /** Listeners of the program, and the next holder of a lock, then find the new values. */
        @Override
        public int getOrder() {
            return HIGHEST_PRECEDENCE;
        }

        @Override
        public void savepointRollback(Object savepoint) {
            transaction.discardValues();
        }

        @Override
        public void afterCompletion(int status) {
            transaction.end(status == STATUS_COMMITTED);
        }
    }
}
