package io.tenure.spring;

import static io.tenure.spring.Applications.eventually;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.springframework.test.web.servlet.request.MockMvcRequestBuilders.asyncDispatch;

import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.core.read.ListAppender;
import io.tenure.DistributedLock;
import io.tenure.HeldLock;
import io.tenure.LockLostException;
import io.tenure.LockTimeoutException;
import io.tenure.Tenure;
import io.tenure.testing.TenureServer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.FutureTask;
import java.util.function.Function;
import org.assertj.core.api.ThrowingConsumer;
import org.junit.jupiter.api.Assertions;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.slf4j.LoggerFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.core.task.support.TaskExecutorAdapter;
import org.springframework.http.ResponseEntity;
import org.springframework.mock.web.MockHttpServletRequest;
import org.springframework.test.web.servlet.MockMvc;
import org.springframework.test.web.servlet.MvcResult;
import org.springframework.test.web.servlet.RequestBuilder;
import org.springframework.test.web.servlet.setup.MockMvcBuilders;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.context.request.async.DeferredResult;
import org.springframework.web.context.request.async.WebAsyncTask;
import org.springframework.web.servlet.mvc.method.annotation.SseEmitter;
import org.springframework.web.servlet.mvc.method.annotation.StreamingResponseBody;
import reactor.core.publisher.Mono;

/** The lock covers the tasks and futures that its method returns. */
class DeferredWorkTest {
    @AutoClose
    private static final TenureServer SERVER = TenureServer.start();

    @AutoClose
    private final Tenure other = Applications.client(SERVER);

    @RestController
    static class Stock {
        private final ObjectProvider<Stock> self;

        Stock(ObjectProvider<Stock> self) {
            this.self = self;
        }

        @TenureLock(value = "stock", waitFor = "0")
        <T> T locked(Callable<T> work) throws Exception {
            return work.call();
        }

        @GetMapping("/callable")
        @TenureLock("stock")
        Callable<String> callable() {
            long token = CurrentLock.get().token();
            return () -> {
                CurrentLock.get().check();
                return self.getObject().locked(() -> CurrentLock.get().token() == token ? "kept" : "acquired again");
            };
        }

        @TenureLock("stock")
        <T> Callable<T> later(Callable<T> task) {
            return task;
        }

        @GetMapping("/task")
        @TenureLock("stock")
        WebAsyncTask<String> task() {
            return new WebAsyncTask<>(60_000, callable());
        }

        @GetMapping("/stream")
        @TenureLock("stock")
        ResponseEntity<StreamingResponseBody> stream() {
            FutureTask<String> work = new FutureTask<>(callable());
            return ResponseEntity.ok(output -> {
                work.run();
                output.write(Assertions.assertDoesNotThrow(() -> work.get()).getBytes(StandardCharsets.UTF_8));
            });
        }

        @GetMapping("/never")
        @TenureLock("stock")
        WebAsyncTask<String> never() {
            return new WebAsyncTask<>(60_000L, new TaskExecutorAdapter(task -> {}), callable());
        }

        @TenureLock("stock")
        CompletableFuture<String> future(CompletableFuture<String> work) {
            return work;
        }

        @TenureLock("stock")
        CompletionStage<String> stage(CompletableFuture<String> work) {
            return work.minimalCompletionStage();
        }

        @TenureLock("stock")
        Object any(Object result) {
            return result;
        }
    }

    private void run(ThrowingConsumer<Stock> test) {
        Applications.on(SERVER, Stock.class).run(context -> {
            test.accept(context.getBean(Stock.class));
            eventually().until(() -> other.list("stock/").isEmpty());
        });
    }

    /** Spring's own builders are not binary compatible between Boot 3 and 4. */
    private static RequestBuilder get(String path) {
        return servlets -> {
            MockHttpServletRequest request = new MockHttpServletRequest(servlets, "GET", path);
            request.setAsyncSupported(true);
            return request;
        };
    }

    private static String onNewThread(Callable<String> task) throws Exception {
        FutureTask<String> result = new FutureTask<>(task);
        new Thread(result).start();
        return result.get();
    }

    @Test
    void aHandlerKeepsItsLockForItsTask() {
        run(stock -> {
            MockMvc mvc = MockMvcBuilders.standaloneSetup(stock).setAsyncRequestTimeout(60_000).build();
            for (String path : List.of("/callable", "/task", "/stream")) {
                MvcResult started = mvc.perform(get(path)).andReturn();
                assertThat(mvc.perform(asyncDispatch(started)).andReturn().getResponse().getContentAsString()).isEqualTo("kept");
            }
        });
    }

    @Test
    void theEndOfTheRequestReleasesTheLockOfATaskThatNeverStarts() {
        run(stock -> {
            MvcResult started = MockMvcBuilders.standaloneSetup(stock).build().perform(get("/never")).andReturn();
            assertThat(other.lock("stock").tryAcquire()).isNull();
            started.getRequest().getAsyncContext().complete();
        });
    }

    @Test
    void otherTasksLockEachTimeTheyRun() {
        run(stock -> {
            Callable<String> task = stock.callable();
            assertThat(other.list("stock/")).isEmpty();
            assertThat(List.of(task.call(), onNewThread(task))).containsOnly("acquired again");
        });
    }

    @Test
    void aHolderCanWaitForItsTask() {
        run(stock -> assertThat(stock.locked(() -> List.of(stock.callable().call(), onNewThread(stock.callable())))).containsOnly("kept"));
    }

    @Test
    void aTaskExcludesTheThreadThatItWaitsForAndWarns() {
        Logger logger = (Logger) LoggerFactory.getLogger(LockedMethod.class);
        ListAppender<ILoggingEvent> log = new ListAppender<>();
        log.list = new CopyOnWriteArrayList<>();
        log.start();
        logger.addAppender(log);
        try {
            run(stock -> stock.later(() -> {
                assertThatThrownBy(() -> onNewThread(() -> stock.locked(() -> "entered"))).hasCauseInstanceOf(LockTimeoutException.class);
                eventually().until(() -> log.list.toString().contains("Stock.later returned still holds the lock"));
                return null;
            }).call());
        } finally {
            logger.detachAppender(log);
        }
    }

    @Test
    void aFutureHoldsUntilItsWorkCompletesAndReportsALoss() {
        run(stock -> {
            CompletableFuture<String> work = new CompletableFuture<>();
            stock.future(work).cancel(true);
            assertThat(other.lock("stock").tryAcquire()).isNull();
            work.complete("done");
            assertThat(stock.future(work).get()).isEqualTo("done");
            CompletableFuture<String> slow = new CompletableFuture<>();
            CompletableFuture<String> result = stock.future(slow);
            eventually().until(() -> other.list("stock/").size() == 1);
            SERVER.run("lock", "break", "stock");
            slow.complete("late");
            assertThatThrownBy(result::get).hasCauseInstanceOf(LockLostException.class);
        });
    }

    @Test
    void holdsForAStageAndForAFutureOfAnUndeclaredType() {
        run(stock -> {
            for (Function<CompletableFuture<String>, Object> call : List.<Function<CompletableFuture<String>, Object>>of(
                    stock::stage, stock::any)) {
                CompletableFuture<String> work = new CompletableFuture<>();
                CompletionStage<?> result = (CompletionStage<?>) call.apply(work);
                assertThat(other.lock("stock").tryAcquire()).isNull();
                work.complete("done");
                assertThat(result.toCompletableFuture().get()).isEqualTo("done");
                assertThat(other.list("stock/")).isEmpty();
            }
        });
    }

    @Test
    void failsACallWhoseResultTurnsOutToBeUnfinished() {
        run(stock -> {
            DeferredResult<String> deferred = new DeferredResult<>();
            for (Object work : List.of(deferred, ResponseEntity.ok(new SseEmitter()), new FutureTask<>(() -> 1), Mono.never())) {
                assertThatThrownBy(() -> stock.any(work)).hasMessageContainingAll("Stock.any", "return a CompletableFuture");
            }
            deferred.setResult("done");
            assertThat(stock.any(deferred)).isSameAs(deferred);
        });
    }

    @Test
    void aTaskThatAcquiresItsOwnNameDoesNotWaitForItself() {
        Applications.on(SERVER, Stock.class).run(context -> {
            DistributedLock lock = context.getBean(Tenure.class).lock("stock");
            context.getBean(Stock.class).later(() -> {
                try (HeldLock held = lock.acquire(Duration.ZERO)) {
                    assertThat(held.token()).isEqualTo(CurrentLock.get().token());
                    assertThat(lock.tryAcquire()).isNull();
                }
                lock.and("price").tryAcquire().close();
                assertThat(other.list("price/")).isEmpty();
                assertThat(other.lock("stock").tryAcquire()).isNull();
                return lock.expireAfter(Duration.ofMillis(50)).acquire(Duration.ZERO);
            }).call();
            eventually().until(() -> other.list("stock/").isEmpty());
        });
    }
}
