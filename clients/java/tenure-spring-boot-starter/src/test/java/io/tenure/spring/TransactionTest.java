package io.tenure.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.HeldLock;
import io.tenure.LockLostException;
import io.tenure.LockTimeoutException;
import io.tenure.Tenure;
import io.tenure.testing.TenureServer;
import java.util.Collections;
import java.util.concurrent.CompletableFuture;
import java.util.function.BiConsumer;
import java.util.stream.Stream;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.embedded.EmbeddedDatabase;
import org.springframework.jdbc.datasource.embedded.EmbeddedDatabaseBuilder;
import org.springframework.jdbc.datasource.embedded.EmbeddedDatabaseType;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Annotated locks protect the transactions of a real database. */
class TransactionTest {
    @AutoClose
    private static final TenureServer SERVER = TenureServer.start();

    @AutoClose("shutdown")
    private final EmbeddedDatabase database =
            new EmbeddedDatabaseBuilder().setType(EmbeddedDatabaseType.H2).generateUniqueName(true).build();

    private final JdbcTemplate sql = new JdbcTemplate(database);

    @EnableTransactionManagement
    static class Enabled {}

    /** Makes Spring create the manager before it has registered ordinary post-processors. */
    record Early(DataSourceTransactionManager manager) implements BeanPostProcessor {}

    static class Counter {
        @Transactional
        @TenureLock(value = "counter", waitFor = "2m")
        public void change(Runnable work) {
            work.run();
        }

        @TenureLock(value = "counter", shared = true)
        public void read() {}

        @TenureLock({"accounts/#{#from}", "accounts/#{#to}"})
        public void transfer(int from, int to) {}

        @Transactional(propagation = Propagation.REQUIRES_NEW)
        @TenureLock("counter")
        public void changeSeparately(Runnable work) {
            work.run();
        }

        @TenureLock("counter")
        public CompletableFuture<String> start(CompletableFuture<String> work) {
            return work;
        }

        @TenureLock(value = "exports", permits = 2)
        public void export() {}

        @TenureLock("counter")
        public void locked(Runnable work) {
            work.run();
        }
    }

    private void run(BiConsumer<Counter, TransactionTemplate> test, Class<?>... beans) {
        sql.execute("create table if not exists counter as select 0 n");
        DataSourceTransactionManager manager = new DataSourceTransactionManager(database);
        var application = Applications.on(SERVER, Enabled.class, Counter.class).withUserConfiguration(beans);
        application.withBean(DataSourceTransactionManager.class, () -> manager).run(context -> {
            test.accept(context.getBean(Counter.class), new TransactionTemplate(manager));
            assertThat(context.getBean(Tenure.class).lock("counter").asJavaLock().holdCount()).isZero();
        });
    }

    private int count() {
        return sql.queryForObject("select n from counter", Integer.class);
    }

    private void increment() {
        sql.update("update counter set n = ?", count() + 1);
    }

    private void incrementAndLose() {
        increment();
        Applications.lose(SERVER, CurrentLock.get());
    }

    @Test
    void concurrentIncrementsOfTwoApplicationsLoseNothing() {
        run((first, unused) -> run((second, outer) -> {
            Runnable plain = () -> first.change(this::increment);
            Runnable nested = () -> outer.executeWithoutResult(status -> second.change(this::increment));
            Stream.of(plain, plain, nested, nested)
                    .map(step -> CompletableFuture.runAsync(() -> Collections.nCopies(25, step).forEach(Runnable::run),
                            task -> new Thread(task).start()))
                    .toList().forEach(CompletableFuture::join);
        }));
        assertThat(count()).isEqualTo(100);
    }

    @Test
    void theCommitIsInsideTheLock() {
        run((counter, unused) -> counter.change(() -> TransactionSynchronizationManager.registerSynchronization(
                new TransactionSynchronization() {
                    @Override
                    public void afterCommit() {
                        assertThat(CurrentLock.get().isHeld()).isTrue();
                    }
                })));
    }

    @Test
    void anOpenTransactionKeepsTheLockUntilItCompletes() {
        try (Tenure other = Applications.client(SERVER)) {
            run((counter, outer) -> {
                outer.executeWithoutResult(status -> {
                    counter.change(this::increment);
                    counter.change(this::increment);
                    assertThat(other.lock("counter").tryAcquire()).isNull();
                });
                other.lock("counter").tryAcquire().close();
            });
        }
    }

    @Test
    void aLossRollsBackTransactionsThatBeganUnderTheLock() {
        run((counter, inner) -> {
            assertThatThrownBy(() -> counter.change(this::incrementAndLose)).isInstanceOf(LockLostException.class);
            assertThatThrownBy(() -> counter.locked(() -> inner.executeWithoutResult(status -> incrementAndLose())))
                    .isInstanceOf(LockLostException.class);
        });
        assertThat(count()).isZero();
    }

    @Test
    void aLossRollsBackIfAPostProcessorNeedsTheManager() {
        run((counter, unused) -> assertThatThrownBy(() -> counter.change(this::incrementAndLose)).isInstanceOf(LockLostException.class),
                Early.class);
        assertThat(count()).isZero();
    }

    @Test
    void aLossDuringTheCallbacksBeforeTheCommitRollsBack() {
        run((counter, outer) -> assertThatThrownBy(() -> outer.executeWithoutResult(status -> counter.locked(() -> {
            increment();
            HeldLock held = CurrentLock.get().reenter();
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void beforeCommit(boolean readOnly) {
                    Applications.lose(SERVER, held);
                }
            });
        }))).isInstanceOf(LockLostException.class));
        assertThat(count()).isZero();
    }

    @Test
    void aLossRollsBackAnOpenTransactionThatCatchesIt() {
        run((counter, outer) -> assertThatThrownBy(() -> outer.executeWithoutResult(
                status -> assertThatThrownBy(() -> counter.locked(this::incrementAndLose)).isInstanceOf(LockLostException.class)))
                .isInstanceOf(LockLostException.class));
        assertThat(count()).isZero();
    }

    @Test
    void aTransactionDoesNotLetASecondCallRunBesideTheFutureOfTheFirst() {
        run((counter, outer) -> outer.executeWithoutResult(status -> {
            CompletableFuture<String> work = new CompletableFuture<>();
            counter.start(work);
            assertThatThrownBy(() -> counter.locked(this::increment)).isInstanceOf(LockTimeoutException.class);
            work.complete("done");
            counter.locked(this::increment);
        }));
        assertThat(count()).isEqualTo(1);
    }

    @Test
    void aListenerAfterTheCommitOfASnapshotGetsItsLock() {
        run((counter, outer) -> {
            CompletableFuture<Boolean> hasRun = new CompletableFuture<>();
            outer.setIsolationLevel(TransactionDefinition.ISOLATION_REPEATABLE_READ);
            outer.executeWithoutResult(status -> TransactionSynchronizationManager.registerSynchronization(
                    new TransactionSynchronization() {
                        @Override
                        public void afterCompletion(int completion) {
                            counter.locked(() -> hasRun.complete(true));
                        }
                    }));
            assertThat(hasRun).isCompleted();
        });
    }

    @Test
    void aSnapshotRefusesANewLockBeforeItWaits() {
        try (Tenure other = Applications.client(SERVER)) {
            HeldLock rival = other.lock("counter").tryAcquire();
            run((counter, outer) -> {
                outer.setIsolationLevel(TransactionDefinition.ISOLATION_REPEATABLE_READ);
                assertThatThrownBy(() -> outer.executeWithoutResult(status -> counter.change(this::increment)))
                        .hasMessageContainingAll("Counter.change", "the method that starts the transaction");
            });
            rival.close();
        }
    }

    @Test
    void aSnapshotAllowsAReentryASemaphoreAndASeparateTransaction() {
        run((counter, outer) -> {
            outer.setIsolationLevel(TransactionDefinition.ISOLATION_SERIALIZABLE);
            counter.locked(() -> outer.executeWithoutResult(status -> {
                counter.read();
                counter.change(this::increment);
            }));
            outer.executeWithoutResult(status -> {
                counter.export();
                counter.changeSeparately(() -> counter.change(this::increment));
                counter.changeSeparately(this::increment);
                assertThatThrownBy(() -> counter.change(this::increment)).hasMessageContaining("SERIALIZABLE");
            });
            counter.locked(() -> outer.executeWithoutResult(status -> counter.change(this::increment)));
        });
        assertThat(count()).isEqualTo(4);
    }

    @Test
    void laterCallsOfATransactionAddNamesAndUpgrade() {
        try (Tenure other = Applications.client(SERVER)) {
            run((counter, outer) -> {
                outer.executeWithoutResult(status -> {
                    counter.transfer(1, 2);
                    counter.transfer(1, 3);
                    counter.read();
                    counter.change(this::increment);
                    assertThat(other.list("accounts/")).hasSize(3);
                    assertThat(other.lock("counter").shared().tryAcquire()).isNull();
                });
                assertThat(other.list("accounts/")).isEmpty();
                HeldLock reader = other.lock("counter").shared().tryAcquire();
                assertThat(reader).isNotNull();
                assertThatThrownBy(() -> outer.executeWithoutResult(status -> {
                    counter.read();
                    counter.change(this::increment);
                })).isInstanceOf(LockTimeoutException.class).hasMessageContaining("deadlock");
                reader.close();
            });
        }
    }
}
