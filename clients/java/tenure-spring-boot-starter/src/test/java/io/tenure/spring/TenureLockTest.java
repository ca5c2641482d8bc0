package io.tenure.spring;

import static io.tenure.spring.Applications.eventually;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.HeldLock;
import io.tenure.InvalidArgumentException;
import io.tenure.LockLostException;
import io.tenure.LockTimeoutException;
import io.tenure.Tenure;
import io.tenure.TenureException;
import io.tenure.testing.TenureServer;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import org.assertj.core.api.ThrowingConsumer;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.annotation.EnableAsync;

/** The names, kinds and failures of annotated locks. */
class TenureLockTest {
    @AutoClose
    private static final TenureServer SERVER = TenureServer.start();

    @AutoClose
    private final Tenure other = Applications.client(SERVER);

    static class Orders {
        @TenureLock("${area:orders}/#{#id}")
        <T> T with(Object id, Callable<T> work) throws Exception {
            return work.call();
        }

        @TenureLock(value = "orders/#{#p0}", waitFor = "20ms")
        void hurry(int id) {}

        @TenureLock(value = "orders/#{#id}", ifHeld = TenureLock.IfHeld.SKIP)
        Optional<String> skip(int id) {
            return Optional.of("ran");
        }

        @TenureLock(value = "catalog", shared = true, waitFor = "0")
        void read() {}

        @TenureLock(value = "exports", permits = 2, waitFor = "0")
        void export() {}

        @TenureLock(value = "uploads", permits = 2, ephemeral = true)
        void upload() {}

        @TenureLock({"accounts/#{#from}", "accounts/#{#to}"})
        void transfer(int from, int to, Runnable work) {
            work.run();
        }

        @TenureLock(value = "orders/#{#id}", interrupt = false)
        <T> T withoutInterrupt(int id, Callable<T> work) throws Exception {
            return work.call();
        }

        @Async
        @TenureLock("async")
        Future<String> after(CompletableFuture<String> work, Runnable first) {
            first.run();
            return work;
        }

        @TenureLock("sleeper")
        void sleep(Runnable first) throws InterruptedException {
            first.run();
            new CountDownLatch(1).await();
        }

        @Async
        @TenureLock("async")
        CompletableFuture<Thread> later() {
            CurrentLock.get().check();
            return CompletableFuture.completedFuture(Thread.currentThread());
        }
    }

    @EnableAsync
    static class Threads {}

    interface Report {
        @TenureLock("reports/#{#day}")
        String write(int day);
    }

    static class DailyReport implements Report {
        @Override
        public String write(int day) {
            return CurrentLock.get().name();
        }
    }

    private static void run(ThrowingConsumer<Orders> test) {
        Applications.on(SERVER, Orders.class, Threads.class).run(context -> test.accept(context.getBean(Orders.class)));
    }

    @Test
    void holdsTheLockDuringTheCallAndReenters() {
        run(orders -> {
            long token = orders.with(17, () -> {
                assertThat(orders.with(17, () -> CurrentLock.get().token())).isEqualTo(CurrentLock.get().token());
                assertThat(other.lock("orders/17").tryAcquire()).isNull();
                return CurrentLock.get().token();
            });
            try (HeldLock next = other.lock("orders/17").tryAcquire()) {
                assertThat(next.token()).isGreaterThan(token);
            }
            assertThatThrownBy(CurrentLock::get).isInstanceOf(IllegalStateException.class);
        });
    }

    @Test
    void argumentsStayTextAndMustIdentifySomething() {
        run(orders -> {
            assertThat(orders.with("#{1+1}${area}", () -> CurrentLock.get().name())).isEqualTo("orders/#{1+1}${area}");
            assertThatThrownBy(() -> orders.with(null, () -> 1)).isInstanceOf(InvalidArgumentException.class).hasMessageContaining("#id");
            assertThatThrownBy(() -> orders.with(new Object(), () -> 1)).hasMessageContaining("use its ID");
        });
    }

    @Test
    void failsOrSkipsWhileHeld() {
        run(orders -> {
            HeldLock held = other.lock("orders/1").acquire();
            assertThatThrownBy(() -> orders.hurry(1)).isInstanceOf(LockTimeoutException.class).hasMessageContaining("orders/1");
            assertThat(orders.skip(1)).isEmpty();
            held.close();
            assertThat(orders.skip(1)).contains("ran");
        });
    }

    @Test
    void takesSharedLocksPermitsAndSeveralNames() {
        run(orders -> {
            HeldLock reader = other.lock("catalog").shared().acquire();
            orders.read();
            HeldLock first = other.lock("exports").permits(2).acquire();
            orders.export();
            HeldLock second = other.lock("exports").permits(2).acquire();
            assertThatThrownBy(orders::export).isInstanceOf(LockTimeoutException.class);
            orders.transfer(2, 1, () -> assertThat(other.list("accounts/")).hasSize(2));
            List.of(reader, first, second).forEach(HeldLock::close);
        });
    }

    @Test
    void withoutInterruptsALossIsThrownButHidesNoOtherException() {
        run(orders -> {
            assertThatThrownBy(() -> orders.withoutInterrupt(2, () -> SERVER.run("lock", "break", "orders/2")))
                    .isInstanceOf(LockLostException.class);
            assertThatThrownBy(() -> orders.withoutInterrupt(2, () -> {
                SERVER.run("lock", "break", "orders/2");
                eventually().until(() -> !CurrentLock.get().isHeld());
                throw new IOException();
            })).isInstanceOf(IOException.class).satisfies(e -> assertThat(e.getSuppressed()[0]).isInstanceOf(LockLostException.class));
            orders.hurry(2);
        });
    }

    @Test
    void onlyTheInterruptForALossIsCleared() {
        run(orders -> {
            assertThatThrownBy(() -> orders.sleep(() -> other.delete(other.list("sleeper/").get(0).key())))
                    .isInstanceOf(LockLostException.class);
            assertThat(Thread.interrupted()).isFalse();
            Thread.currentThread().interrupt();
            assertThatThrownBy(() -> orders.hurry(3)).isInstanceOf(TenureException.class).hasCauseInstanceOf(InterruptedException.class);
            assertThat(Thread.interrupted()).isTrue();
        });
    }

    @Test
    void waitsInsideAsync() {
        run(orders -> {
            HeldLock held = other.lock("async").acquire();
            CompletableFuture<Thread> thread = orders.later();
            eventually().until(() -> other.list("async/").size() == 2);
            held.close();
            assertThat(thread.get()).isNotSameAs(Thread.currentThread());
        });
    }

    @Test
    void holdsForTheUnfinishedFutureOfAnAsyncMethod() {
        run(orders -> {
            CompletableFuture<String> work = new CompletableFuture<>();
            CompletableFuture<HeldLock> handle = new CompletableFuture<>();
            Future<String> result = orders.after(work, () -> handle.complete(CurrentLock.get()));
            eventually().until(() -> !handle.get().isHeld());
            assertThat(other.lock("async").tryAcquire(Duration.ofMillis(200))).isNull();
            work.complete("done");
            assertThat(result.get()).isEqualTo("done");
            assertThat(other.list("async/")).isEmpty();
        });
    }

    @Test
    void anExceptionAfterTheInterruptBecomesALoss() {
        run(orders -> assertThatThrownBy(() -> orders.with(4, () -> {
            Applications.lose(SERVER, CurrentLock.get());
            assertThatThrownBy(new CountDownLatch(1)::await).isInstanceOf(InterruptedException.class);
            throw new IOException();
        })).isInstanceOf(LockLostException.class).satisfies(e -> assertThat(e.getSuppressed()[0]).isInstanceOf(IOException.class)));
    }

    @Test
    void findsTheAnnotationOnAnInterface() {
        Applications.on(SERVER, DailyReport.class)
                .run(context -> assertThat(context.getBean(Report.class).write(3)).isEqualTo("reports/3"));
    }

    @Test
    void neverRunsWithoutAClient() {
        Applications.on(SERVER, Orders.class).withPropertyValues("tenure.enabled=false")
                .run(context -> assertThatThrownBy(context.getBean(Orders.class)::read).hasMessageContaining("tenure.enabled"));
    }

    @Test
    void anEphemeralSemaphoreLeavesNoKey() {
        run(Orders::upload);
        assertThat(other.list("uploads")).isEmpty();
    }
}
