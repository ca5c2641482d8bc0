package io.tenure.spring;

import static io.tenure.spring.Applications.eventually;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.spring.integration.TenureLockRegistry;
import io.tenure.testing.TenureServer;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.springframework.integration.leader.Context;
import org.springframework.integration.leader.DefaultCandidate;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;

/** Holders are told while their lease is still valid, if the cluster hangs. */
class AtRiskTest {
    @AutoClose
    private final TenureServer server = TenureServer.start();

    static class Job {
        @TenureLock(value = "job", interruptAtRisk = true)
        void run(Runnable work) {
            work.run();
        }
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
                context.getBean(Job.class).run(() -> {
                    server.pause();
                    assertThatThrownBy(new CountDownLatch(1)::await).isInstanceOf(InterruptedException.class);
                    eventually().until(revocations::tryAcquire);
                    assertThat(CurrentLock.get().isAtRisk()).isTrue();
                    server.resume();
                });
                eventually().until(() -> initiator.getContext().isLeader());
            } finally {
                initiator.destroy();
            }
        });
    }
}
