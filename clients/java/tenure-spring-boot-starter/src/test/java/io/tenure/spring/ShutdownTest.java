package io.tenure.spring;

import static io.tenure.spring.Applications.eventually;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatCode;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.Election;
import io.tenure.LeaseFilter;
import io.tenure.LockLostException;
import io.tenure.Metric;
import io.tenure.Tenure;
import io.tenure.internal.locks.LockedWork;
import io.tenure.testing.TenureServer;
import jakarta.annotation.PreDestroy;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.DisposableBean;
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

        @TenureLock(value = "work", interrupt = false)
        void runUninterrupted(Runnable step) {
            step.run();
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
        Applications.on(SERVER).run(context -> context.getBean(Tenure.class).lock("released").acquire().close());
        try (Tenure other = Applications.client(SERVER)) {
            assertThat(other.leases(LeaseFilter.live())).isEmpty();
        }
    }

    @Test
    void aShutdownWaitsForAMethodBeforeItDestroysBeans() {
        List<String> events = new CopyOnWriteArrayList<>();
        Applications.on(SERVER, Work.class).withBean(DisposableBean.class, () -> () -> events.add("destroyed")).run(context -> {
            Work work = context.getBean(Work.class);
            CountDownLatch started = new CountDownLatch(1);
            Executor newThread = task -> new Thread(task).start();
            CompletableFuture<Void> call = CompletableFuture.runAsync(() -> work.run(() -> {
                started.countDown();
                assertThatCode(() -> Thread.sleep(500)).doesNotThrowAnyException();
                work.run(() -> events.add("cleaned up"));
            }), newThread);
            started.await();
            context.close();
            call.get();
        });
        assertThat(events).containsExactly("cleaned up", "destroyed");
    }

    @Test
    void aPoolOfTheApplicationCanFinishItsTasks() {
        ExecutorService pool = Executors.newSingleThreadExecutor();
        DisposableBean drain = () -> {
            pool.shutdown();
            pool.awaitTermination(1, TimeUnit.MINUTES);
        };
        Applications.on(SERVER, Work.class).withPropertyValues("tenure.close-timeout=500ms").withBean(DisposableBean.class, () -> drain)
                .run(context -> {
                    Work work = context.getBean(Work.class);
                    CountDownLatch started = new CountDownLatch(1);
                    Future<Boolean> running = pool.submit(() -> work.run(() -> {
                        started.countDown();
                        while (!pool.isShutdown()) {
                            assertThatCode(() -> Thread.sleep(10)).doesNotThrowAnyException();
                        }
                    }));
                    Future<Boolean> queued = pool.submit(() -> work.run(() -> {}));
                    started.await();
                    context.close();
                    assertThat(List.of(running.get(), queued.get())).containsOnly(true);
                });
    }

    @Test
    void aMethodThatOutlastsTheBeansIsInterruptedAndCanCleanUp() {
        Applications.on(SERVER, Work.class).withPropertyValues("tenure.close-timeout=5s").run(context -> {
            Work work = context.getBean(Work.class);
            CountDownLatch started = new CountDownLatch(1);
            FutureTask<Boolean> call = new FutureTask<>(() -> work.run(() -> {
                started.countDown();
                assertThatThrownBy(new CountDownLatch(1)::await).isInstanceOf(InterruptedException.class);
                CurrentLock.get().txn().put("progress", "saved").commit();
                // A database transaction would commit half of the method.
                assertThatThrownBy(LockedWork::checkAll).isInstanceOf(LockLostException.class).hasMessageContaining("interrupted");
            }));
            new Thread(call).start();
            started.await();
            context.close();
            assertThat(call.get()).isTrue();
        });
    }

    @Test
    void aMethodWithoutInterruptsGetsNoneAtAShutdown() {
        try (TenureServer server = TenureServer.start()) {
            Applications.on(server, Work.class).withPropertyValues("tenure.close-timeout=50ms").run(context -> {
                AtomicBoolean wasInterrupted = new AtomicBoolean();
                assertThatThrownBy(() -> context.getBean(Work.class).runUninterrupted(() -> {
                    CompletableFuture.runAsync(context::close, task -> new Thread(task).start()).join();
                    wasInterrupted.set(Thread.interrupted());
                })).isInstanceOf(LockLostException.class);
                assertThat(wasInterrupted).isFalse();
            });
        }
    }

    @Test
    void aLeaderLoopEndsBeforeTheBeans() {
        CountDownLatch ended = new CountDownLatch(1);
        Applications.on(SERVER).withBean(DisposableBean.class, () -> ended::await).run(context -> {
            Election election = context.getBean(Tenure.class).election("boss");
            CountDownLatch leading = new CountDownLatch(1);
            new Thread(new FutureTask<>(() -> {
                election.lead("a", leadership -> {
                    leading.countDown();
                    new CountDownLatch(1).await();
                });
                ended.countDown();
                return null;
            })).start();
            leading.await();
        });
    }

    @Test
    void workThatContinuesKeepsItsLock() {
        try (TenureServer server = TenureServer.start(); Tenure other = Applications.client(server)) {
            Applications.on(server, Work.class).withPropertyValues("tenure.close-timeout=50ms").run(context -> {
                Work work = context.getBean(Work.class);
                Runnable awaitClose = () -> CompletableFuture.runAsync(context::close, task -> new Thread(task).start()).join();
                assertThatThrownBy(() -> work.run(awaitClose)).isInstanceOf(LockLostException.class);
                assertThat(other.lock("work").tryAcquire()).isNull();
            });
        }
    }

    @Test
    void aMethodThatClosesItsApplicationIsNotAwaited() {
        try (TenureServer server = TenureServer.start()) {
            Applications.on(server, Work.class).withPropertyValues("tenure.close-timeout=1h").run(context ->
                    assertThatThrownBy(() -> context.getBean(Work.class).run(context::close)).isInstanceOf(LockLostException.class));
        }
    }
}
