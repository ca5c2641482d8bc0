package io.tenure.lock4j;

import io.tenure.internal.locks.LockedWork;
import io.tenure.internal.spring.CallerTransaction;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.Advisor;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Role;
import org.springframework.transaction.interceptor.BeanFactoryTransactionAttributeSourceAdvisor;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Rolls back a transaction that began under {@code @Lock4j} if the lock is lost, or its method was interrupted. Spring 5 has no listener
 * for new transactions, so this is advice inside {@code @Transactional}. The starter's listener makes it unnecessary.
 */
@Configuration(proxyBeanMethods = false)
@Role(BeanDefinition.ROLE_INFRASTRUCTURE)
@ConditionalOnClass(name = CallerTransaction.REQUIRED_CLASS)
@ConditionalOnMissingBean(name = "tenureTransactions")
final class CommitCheck {
    /** It has the last order, like Spring's advisor by default. Its bean comes later, so it runs inside the transaction. */
    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    @ConditionalOnBean(BeanFactoryTransactionAttributeSourceAdvisor.class)
    static Advisor tenureLock4jCommitCheck(BeanFactoryTransactionAttributeSourceAdvisor transactions) {
        TransactionSynchronization check = new TransactionSynchronization() {
            @Override
            public void beforeCommit(boolean readOnly) {
                LockedWork.checkAll();
            }
        };
        MethodInterceptor advice = invocation -> {
            if (TransactionSynchronizationManager.isSynchronizationActive()) {
                TransactionSynchronizationManager.registerSynchronization(check);
            }
            return invocation.proceed();
        };
        return new DefaultPointcutAdvisor(transactions.getPointcut(), advice);
    }
}
