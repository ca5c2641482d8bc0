package io.tenure.spring;

import io.tenure.internal.locks.LockedWork;
import io.tenure.internal.spring.CallerTransaction;
import io.tenure.internal.spring.Retries;
import io.tenure.spring.internal.EarlyPostProcessor;
import java.util.ArrayList;
import java.util.List;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.interceptor.BeanFactoryTransactionAttributeSourceAdvisor;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;

/** Ties locks to the transactions that begin under them. This class is loaded only if the application has spring-tx. */
final class Transactions implements EarlyPostProcessor {
    /** Refuses a method whose own transaction would keep a snapshot from before the lock in each call. */
    static void checkOrder(LockedMethod locked, BeanFactory beans) {
        TransactionDefinition own = CallerTransaction.declaredBy(locked.method, locked.beanClass);
        boolean keepsSnapshot = own != null && own.getIsolationLevel() > TransactionDefinition.ISOLATION_READ_COMMITTED
                && own.getPropagationBehavior() == TransactionDefinition.PROPAGATION_REQUIRED;
        int order = Retries.isRetried(locked.method, locked.beanClass) ? Retries.ORDER : LockedMethod.ORDER;
        if (keepsSnapshot && locked.excludesOthers() && beans.getBeanProvider(BeanFactoryTransactionAttributeSourceAdvisor.class).stream()
                .anyMatch(advisor -> advisor.getOrder() <= order)) {
            throw LockedMethod.refusal(locked.method, "its transaction begins before the lock, and can miss the previous holder's changes; "
                    + "remove the order from @EnableTransactionManagement, or use READ COMMITTED");
        }
    }

    /** A listener also sees the transactions of other beans and of templates, unlike advice. */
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
            LockedWork.checkAll();
            CallerTransaction.checkLocks();
        }
    }
}
