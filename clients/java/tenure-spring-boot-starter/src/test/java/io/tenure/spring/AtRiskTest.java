package io.tenure.spring;

import static io.tenure.spring.Applications.eventually;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.LockLostException;
import io.tenure.spring.integration.TenureLockRegistry;
import io.tenure.testing.TenureServer;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.springframework.integration.leader.Context;
import org.springframework.integration.leader.DefaultCandidate;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.embedded.EmbeddedDatabaseBuilder;
import org.springframework.jdbc.datasource.embedded.EmbeddedDatabaseType;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;

/** Holders are told while their lease is still valid, if the cluster hangs. */
class AtRiskTest {
    @AutoClose
    private final TenureServer server = TenureServer.start();

    static class Job {
        @TenureLock("job")
        void run(Runnable work) {
            work.run();
        }
    }

    @EnableTransactionManagement
    static class Batch {
        @Transactional
        @TenureLock("batch")
        public void run(Callable<?> work) throws Exception {
            work.call();
        }
    }

    /** By default, Spring commits after a checked exception. */
    @Test
    void anInterruptedMethodCommitsNothingEvenIfItsLockRecovers() {
        var database = new EmbeddedDatabaseBuilder().setType(EmbeddedDatabaseType.H2).generateUniqueName(true).build();
        JdbcTemplate sql = new JdbcTemplate(database);
        sql.execute("create table steps (n int)");
        Applications.on(server, Batch.class).withPropertyValues("tenure.session-ttl=12s")
                .withBean(DataSourceTransactionManager.class, () -> new DataSourceTransactionManager(database)).run(context -> {
                    assertThatThrownBy(() -> context.getBean(Batch.class).run(() -> {
                        sql.update("insert into steps values (1)");
                        server.pause();
                        assertThatThrownBy(new CountDownLatch(1)::await).isInstanceOf(InterruptedException.class);
                        server.resume();
                        eventually().until(() -> !CurrentLock.get().isAtRisk());
                        Thread.currentThread().interrupt();
                        throw new InterruptedException();
                    })).isInstanceOf(LockLostException.class);
                    assertThat(Thread.interrupted()).isFalse();
                });
        assertThat(sql.queryForList("select n from steps")).isEmpty();
        database.shutdown();
    }

    @Test
    void aMethodIsInterruptedAndALeaderStepsDownBetweenHeartbeats() {
        Applications.on(server, Job.class).withPropertyValues("tenure.session-ttl=12s").run(context -> {
            Semaphore revocations = new Semaphore(0);
            var initiator = new LockRegistryLeaderInitiator(context.getBean(TenureLockRegistry.class), new DefaultCandidate() {
                @Override
                public void onRevoked(Context leadership) {
                    revocations.release();
                }
            });
            initiator.setHeartBeatMillis(3_600_000);
            initiator.start();
            try {
                eventually().until(() -> initiator.getContext().isLeader());
                assertThatThrownBy(() -> context.getBean(Job.class).run(() -> {
                    server.pause();
                    assertThatThrownBy(new CountDownLatch(1)::await).isInstanceOf(InterruptedException.class);
                    eventually().until(revocations::tryAcquire);
                    assertThat(CurrentLock.get().isAtRisk()).isTrue();
                    server.resume();
                })).isInstanceOf(LockLostException.class);
                eventually().until(() -> initiator.getContext().isLeader());
            } finally {
                initiator.destroy();
            }
        });
    }
}
