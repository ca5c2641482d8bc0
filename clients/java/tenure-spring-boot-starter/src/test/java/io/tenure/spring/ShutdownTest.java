package io.tenure.spring;

import static io.tenure.spring.Applications.eventually;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.LeaseFilter;
import io.tenure.Metric;
import io.tenure.Tenure;
import io.tenure.testing.TenureServer;
import jakarta.annotation.PreDestroy;
import java.util.concurrent.Future;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

/** The client outlives the beans that use locks, even if they do not depend on it. */
class ShutdownTest {
    @AutoClose
    private static final TenureServer SERVER = TenureServer.start();

    static class Work {
        @TenureLock("work")
        boolean run(Runnable step) {
            step.run();
            return CurrentLock.get().isHeld();
        }
    }

    static class Flusher {
        private final Work work;
        boolean hasFlushed;

        Flusher(Work work) {
            this.work = work;
        }

        @PreDestroy
        void flush() {
            hasFlushed = work.run(() -> {});
        }
    }

    @Test
    void aPreDestroyMethodCanLock() {
        Applications.on(SERVER, Work.class, Flusher.class).run(context -> {
            Flusher flusher = context.getBean(Flusher.class);
            context.close();
            assertThat(flusher.hasFlushed).isTrue();
        });
    }

    @Test
    void aScheduledTaskCanFinishAndUnlock() {
        ThreadPoolTaskScheduler scheduler = new ThreadPoolTaskScheduler();
        scheduler.setWaitForTasksToCompleteOnShutdown(true);
        scheduler.setAwaitTerminationSeconds(60);
        Applications.on(SERVER, Work.class).withBean(ThreadPoolTaskScheduler.class, () -> scheduler).run(context -> {
            Work work = context.getBean(Work.class);
            Future<Boolean> task = scheduler.submit(() -> work.run(() -> eventually().until(scheduler.getScheduledExecutor()::isShutdown)));
            eventually().until(() -> context.getBean(Tenure.class).metric(Metric.LOCKS_HELD) == 1);
            context.close();
            assertThat(task.get()).isTrue();
        });
    }

    @Test
    void closingRevokesTheSession() {
        Applications.on(SERVER).run(context -> context.getBean(Tenure.class).lock("forgotten").acquire());
        try (Tenure other = Applications.client(SERVER)) {
            assertThat(other.leases(LeaseFilter.live())).isEmpty();
        }
    }
}
