package io.tenure.lock4j;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.baomidou.lock.annotation.Lock4j;
import io.tenure.HeldLock;
import io.tenure.LockLostException;
import io.tenure.Tenure;
import io.tenure.internal.spring.EntityReloader;
import io.tenure.testing.TenureServer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import javax.annotation.PostConstruct;
import org.assertj.core.api.ThrowingConsumer;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.embedded.EmbeddedDatabase;
import org.springframework.jdbc.datasource.embedded.EmbeddedDatabaseBuilder;
import org.springframework.jdbc.datasource.embedded.EmbeddedDatabaseType;
import org.springframework.retry.annotation.Backoff;
import org.springframework.retry.annotation.EnableRetry;
import org.springframework.retry.annotation.Retryable;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** The lock of {@code @Lock4j} covers the method's transaction and result, or the call is refused. */
class CoverageTest {
    private static final String NAME = "lock4j:seats#";

    @AutoClose
    private static final TenureServer SERVER = TenureServer.start();

    @AutoClose
    private final Tenure other = SERVER.client();

    @AutoClose("shutdown")
    private final EmbeddedDatabase database =
            new EmbeddedDatabaseBuilder().setType(EmbeddedDatabaseType.H2).generateUniqueName(true).build();

    private final JdbcTemplate sql = new JdbcTemplate(database);
    private final DataSourceTransactionManager manager = new DataSourceTransactionManager(database);
    private final TransactionTemplate outer = new TransactionTemplate(manager);
    private final ApplicationContextRunner application = new ApplicationContextRunner().withUserConfiguration(Shop.class, Seats.class)
            .withBean(DataSourceTransactionManager.class, () -> manager)
            .withPropertyValues("tenure.endpoints=" + SERVER.endpoint(), "tenure.request-timeout=60s", "tenure.session-ttl=5m");

    @EnableAutoConfiguration
    @EnableRetry
    static class Shop {}

    static class Seats {
        @Lock4j(name = "seats")
        public void locked(Runnable work) {
            work.run();
        }

        @Lock4j(name = "seats")
        @Transactional(propagation = Propagation.REQUIRES_NEW)
        public void separately(Runnable work) {
            work.run();
        }

        @Lock4j(name = "seats")
        @Retryable(backoff = @Backoff(1))
        @Transactional(isolation = Isolation.SERIALIZABLE)
        public void retried(Runnable work) {
            work.run();
        }

        @Lock4j(name = "form", expire = 600_000, acquireTimeout = 0, autoRelease = false)
        @Retryable(backoff = @Backoff(1))
        public void retriedOnce(Runnable work) {
            work.run();
        }

        @Lock4j(name = "seats")
        public Object any(Object result) {
            return result;
        }
    }

    static class Later {
        @Lock4j
        public Callable<String> work() {
            return () -> "done";
        }
    }

    /** Has the getters that lead from Spring's EntityManagerHolder to Hibernate's statistics. */
    public static class OpenSession {
        int entityCount;

        public Object getEntityManager() {
            return this;
        }

        public Object getDelegate() {
            return this;
        }

        public Object getStatistics() {
            return this;
        }

        public int getEntityCount() {
            return entityCount;
        }
    }

    private void run(ThrowingConsumer<Seats> test) {
        sql.execute("create table bookings (seat int)");
        application.run(context -> {
            test.accept(context.getBean(Seats.class));
            assertThat(other.list(NAME)).isEmpty();
        });
    }

    private void book() {
        sql.update("insert into bookings values (17)");
    }

    private void bookAndIgnoreTheInterrupt() {
        book();
        new Thread(() -> SERVER.run("lock", "break", NAME)).start();
        assertThatThrownBy(new CountDownLatch(1)::await).isInstanceOf(InterruptedException.class);
        Thread.currentThread().interrupt();
    }

    @Test
    void releasesAfterTheCallersTransaction() {
        run(seats -> outer.executeWithoutResult(status -> {
            seats.locked(this::book);
            seats.locked(this::book);
            assertThat(other.lock(NAME).tryAcquire()).isNull();
        }));
    }

    @Test
    void aLossInterruptsAndRollsBack() {
        run(seats -> {
            assertThatThrownBy(() -> seats.separately(this::bookAndIgnoreTheInterrupt)).isInstanceOf(LockLostException.class);
            assertThatThrownBy(() -> outer.executeWithoutResult(status ->
                    assertThatThrownBy(() -> seats.locked(this::bookAndIgnoreTheInterrupt)).isInstanceOf(LockLostException.class)))
                    .isInstanceOf(LockLostException.class);
            assertThat(Thread.interrupted()).isFalse();
        });
        assertThat(sql.queryForList("select seat from bookings")).isEmpty();
    }

    @Test
    void aSnapshotAllowsOnlyAReentryAndASeparateTransaction() {
        outer.setIsolationLevel(TransactionDefinition.ISOLATION_REPEATABLE_READ);
        run(seats -> {
            try (HeldLock rival = other.lock(NAME).tryAcquire()) {
                assertThat(rival).isNotNull();
                assertThatThrownBy(() -> outer.executeWithoutResult(status -> seats.locked(this::book)))
                        .hasMessageContainingAll("Seats.locked", "REPEATABLE READ");
            }
            seats.locked(() -> outer.executeWithoutResult(status -> seats.locked(this::book)));
            outer.executeWithoutResult(status -> {
                seats.separately(this::book);
                assertThatThrownBy(() -> seats.locked(this::book)).hasMessageContaining("REPEATABLE READ");
            });
        });
    }

    @Test
    void refusesOnlyEntitiesFromBeforeTheLock() {
        run(seats -> {
            OpenSession session = new OpenSession();
            TransactionSynchronizationManager.bindResource(this, session);
            try {
                seats.locked(() -> {
                    session.entityCount++;
                    seats.locked(() -> {});
                });
                assertThatThrownBy(() -> seats.separately(() -> {})).hasMessageContainingAll("Seats.separately", "JPA", "starter");
            } finally {
                TransactionSynchronizationManager.unbindResource(this);
            }
        });
    }

    @Test
    void letsTheStarterReloadEntitiesFromBeforeTheLock() {
        List<String> reloads = new ArrayList<>();
        application.withBean(EntityReloader.class, () -> (held, caller) -> reloads.add(held.name())).run(context -> {
            Seats seats = context.getBean(Seats.class);
            OpenSession session = new OpenSession();
            session.entityCount = 1;
            TransactionSynchronizationManager.bindResource(this, session);
            try {
                seats.locked(() -> seats.locked(() -> assertThat(reloads).containsExactly(NAME)));
            } finally {
                TransactionSynchronizationManager.unbindResource(this);
            }
        });
    }

    static class WithFinalMethod {
        @Lock4j
        public final void run() {}
    }

    static class WithInitialization {
        @Lock4j
        @PostConstruct
        public void run() {}
    }

    static class Plain {
        @Lock4j
        public void run() {}
    }

    @Test
    void refusesMethodsThatWouldRunWithoutTheLock() {
        for (Class<?> type : Arrays.asList(WithFinalMethod.class, WithInitialization.class)) {
            application.withUserConfiguration(type).run(context ->
                    assertThat(context).getFailure().hasStackTraceContaining("@Lock4j cannot work on " + type.getName() + ".run"));
        }
        application.withBean(Plain.class, Plain::new, definition -> definition.setInitMethodName("run")).run(context ->
                assertThat(context).getFailure().hasStackTraceContaining("@Lock4j cannot work on " + Plain.class.getName() + ".run"));
    }

    @Test
    void eachAttemptAcquiresTheLockAgainUnlessItIsKept() {
        run(seats -> {
            List<Long> tokens = new ArrayList<>();
            Runnable failsTwice = () -> {
                other.list("lock4j:").forEach(claim -> tokens.add(claim.createRevision()));
                if (tokens.size() < 3) {
                    throw new IllegalStateException();
                }
            };
            seats.retried(failsTwice);
            assertThat(tokens).hasSize(3).doesNotHaveDuplicates();
            tokens.clear();
            seats.retriedOnce(failsTwice);
            assertThat(tokens).hasSize(3).containsOnly(tokens.get(0));
            SERVER.run("lock", "break", "lock4j:form#");
        });
    }

    @Test
    void holdsForAFutureAndRefusesOtherWork() {
        run(seats -> {
            CompletableFuture<String> work = new CompletableFuture<>();
            CompletableFuture<?> result = (CompletableFuture<?>) seats.any(work);
            assertThat(other.lock(NAME).tryAcquire()).isNull();
            work.complete("done");
            assertThat(result.get()).isEqualTo("done");
            assertThatThrownBy(() -> seats.any(new FutureTask<>(() -> 1))).hasMessageContainingAll("Seats.any", "FutureTask");
        });
        application.withUserConfiguration(Later.class)
                .run(context -> assertThat(context).getFailure().rootCause().hasMessageContainingAll("Later.work", "@TenureLock"));
    }
}
