package io.tenure.spring;

import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.testing.TenureServer;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.AutoConfigureAfter;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.embedded.EmbeddedDatabase;
import org.springframework.jdbc.datasource.embedded.EmbeddedDatabaseBuilder;
import org.springframework.jdbc.datasource.embedded.EmbeddedDatabaseType;
import org.springframework.retry.annotation.Backoff;
import org.springframework.retry.annotation.EnableRetry;
import org.springframework.retry.annotation.Retryable;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** With Spring's default orders, each attempt acquires the lock, and then begins its transaction. */
class RetryTest {
    @AutoClose
    private static final TenureServer SERVER = TenureServer.start();

    @AutoClose("shutdown")
    private final EmbeddedDatabase database =
            new EmbeddedDatabaseBuilder().setType(EmbeddedDatabaseType.H2).generateUniqueName(true).build();

    @EnableRetry
    @EnableTransactionManagement
    static class Enabled {}

    @AutoConfigureAfter(TenureAutoConfiguration.class)
    static class Late extends Enabled {}

    static class Job {
        @Retryable(backoff = @Backoff(1))
        @TenureLock("job")
        @Transactional(isolation = Isolation.SERIALIZABLE)
        public void run(List<Long> tokens) {
            tokens.add(CurrentLock.get().token());
            if (tokens.size() == 1) {
                throw new IllegalStateException();
            } else if (tokens.size() == 2) {
                Applications.lose(SERVER, CurrentLock.get());
            }
        }

        @Retryable(backoff = @Backoff(1))
        @TenureLock("payment")
        @Transactional
        public String pay(List<Long> commits) {
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void afterCommit() {
                    commits.add(CurrentLock.get().token());
                    Applications.lose(SERVER, CurrentLock.get());
                }
            });
            return "paid";
        }
    }

    @Test
    void aLossAfterTheCommitDoesNotRepeatTheTransaction() {
        var application = Applications.on(SERVER, Job.class, Enabled.class);
        application.withBean(DataSourceTransactionManager.class, () -> new DataSourceTransactionManager(database)).run(context -> {
            List<Long> commits = new ArrayList<>();
            assertThat(context.getBean(Job.class).pay(commits)).isEqualTo("paid");
            assertThat(commits).hasSize(1);
        });
    }

    @Test
    void eachAttemptAcquiresTheLockAgain() {
        var registeredFirst = Applications.on(SERVER, Job.class, Enabled.class);
        var registeredLast = Applications.on(SERVER, Job.class).withConfiguration(AutoConfigurations.of(Late.class));
        for (var application : List.of(registeredFirst, registeredLast)) {
            application.withBean(DataSourceTransactionManager.class, () -> new DataSourceTransactionManager(database)).run(context -> {
                List<Long> tokens = new ArrayList<>();
                context.getBean(Job.class).run(tokens);
                assertThat(tokens).hasSize(3).doesNotHaveDuplicates();
            });
        }
    }
}
