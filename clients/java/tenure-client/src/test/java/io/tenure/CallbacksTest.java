package io.tenure;

import static io.tenure.support.Waiting.TIMEOUT;
import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.nextOf;
import static io.tenure.support.Waiting.resultOf;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatCode;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledForJreRange;
import org.junit.jupiter.api.condition.JRE;

/** The futures and callbacks of a program, and their threads. */
class CallbacksTest extends ServerFixture {
    private static final int MORE_THAN_THREADS = 300;
    private static final ThreadLocal<String> USER = new InheritableThreadLocal<>();

    private CompletableFuture<Boolean> testEnded = new CompletableFuture<>();

    @AfterEach
    void unblockCallbacks() {
        testEnded.complete(true);
        testEnded = new CompletableFuture<>();
    }

    @Test
    void aLossOvertakesBlockedListeners() throws Exception {
        CompletableFuture<Boolean> gate = testEnded;
        HeldLock held = tenure.lock(name).acquire();
        Semaphore started = new Semaphore(0);
        for (int i = 0; i < MORE_THAN_THREADS; i++) {
            tenure.watch(name, event -> {
                started.release();
                gate.join();
            });
        }
        other.put(name, "");
        started.acquire(10);
        deleteClaims();
        assertThat(lossOf(held).kind()).isEqualTo(Loss.Kind.CLAIM_DELETED);
    }

    @Test
    void anInterruptOvertakesBlockedLossCallbacks() throws Exception {
        CompletableFuture<Boolean> gate = testEnded;
        HeldLock held = tenure.lock(name).acquire();
        for (int i = 0; i < MORE_THAN_THREADS; i++) {
            held.onLost(loss -> gate.join());
        }
        held.interruptOnLoss();
        deleteClaims();
        assertThatThrownBy(() -> Thread.sleep(TIMEOUT.toMillis())).isInstanceOf(InterruptedException.class);
    }

    @Test
    void anAcquisitionEndsWithAnyOfItsStages() throws Exception {
        other.lock(name).acquire();
        List<Consumer<CompletableFuture<?>>> waysToStop = Arrays.asList(
                stage -> stage.cancel(false),
                stage -> stage.completeExceptionally(new TimeoutException()),
                stage -> assertThatThrownBy(() -> stage.get(1, TimeUnit.MILLISECONDS)).isInstanceOf(TimeoutException.class),
                stage -> {
                    Thread.currentThread().interrupt();
                    assertThatThrownBy(stage::get).isInstanceOf(InterruptedException.class);
                });
        for (Consumer<CompletableFuture<?>> stop : waysToStop) {
            CompletableFuture<HeldLock> call = tenure.lock(name).acquireAsync();
            CompletableFuture<?> observer = call.whenComplete((held, error) -> {});
            awaitClaims(2);
            stop.accept(call.thenApply(Optional::of).thenApplyAsync(Optional::get));
            assertThat(observer).isCompletedExceptionally();
            awaitClaims(1);
        }
    }

    @Test
    void eachMethodForStagesPassesACancellationOn() throws Exception {
        other.lock(name).acquire();
        for (Method method : CompletionStage.class.getMethods()) {
            if (method.getParameterCount() > 0) {
                Object[] arguments = Stream.of(method.getParameterTypes()).map(CallbacksTest::idle).toArray();
                CompletableFuture<HeldLock> call = tenure.lock(name).acquireAsync();
                ((CompletableFuture<?>) method.invoke(call, arguments)).cancel(false);
                assertThat(call).as(method.toString()).isCancelled();
            }
        }
    }

    /** Returns a stage that never completes, or a function or an executor that does nothing. */
    private static Object idle(Class<?> type) {
        return type.equals(CompletionStage.class) ? new CompletableFuture<>()
                : Proxy.newProxyInstance(CallbacksTest.class.getClassLoader(), new Class<?>[] {type}, (self, method, arguments) -> null);
    }

    @Test
    void aStageThatIsCancelledTooLateStillGetsTheLock() throws Exception {
        BlockingQueue<Runnable> pool = new LinkedBlockingQueue<>();
        CompletableFuture<Void> work = tenure.lock(name).acquireAsync().thenApplyAsync(held -> held, pool::add).thenAccept(HeldLock::close);
        Runnable queued = nextOf(pool);
        work.cancel(false);
        assertThat(claims()).hasSize(1);
        queued.run();
        assertThat(claims()).isEmpty();
    }

    @Test
    void aTimeoutWaitsForAFunctionThatPassesTheLockOn() {
        // On a busy machine, the function can take too long.
        eventually(() -> {
            CompletableFuture<HeldLock> started = new CompletableFuture<>();
            CompletableFuture<HeldLock> stage = tenure.lock(name).acquireAsync().thenApplyAsync(held -> {
                started.complete(held);
                LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(20));
                return held;
            });
            try (HeldLock held = started.join()) {
                assertThatCode(() -> assertThat(stage.get(0, TimeUnit.SECONDS)).isSameAs(held)).doesNotThrowAnyException();
            }
        });
    }

    @Test
    void aTimeoutOfAStageLeavesTheLockToItsRunningFunction() throws Exception {
        CompletableFuture<Boolean> gate = testEnded;
        HeldLock rival = other.lock(name).acquire();
        CompletableFuture<HeldLock> started = new CompletableFuture<>();
        CompletableFuture<Void> work = tenure.lock(name).acquireAsync().thenAccept(held -> {
            started.complete(held);
            gate.join();
            held.close();
        });
        rival.close();
        HeldLock held = resultOf(started);
        assertThatThrownBy(() -> work.get(1, TimeUnit.MILLISECONDS)).isInstanceOf(TimeoutException.class);
        held.txn().put(name, "").commit();
        gate.complete(true);
        resultOf(work);
    }

    @Test
    @EnabledForJreRange(min = JRE.JAVA_9)
    void aCancelledCopyLeavesTheAcquisitionAlone() throws Exception {
        other.lock(name).acquire();
        CompletableFuture<HeldLock> call = tenure.lock(name).acquireAsync();
        ((CompletableFuture<?>) CompletableFuture.class.getMethod("copy").invoke(call)).cancel(false);
        assertThat(call).isNotDone();
    }

    @Test
    @EnabledForJreRange(min = JRE.JAVA_9)
    void callbacksInheritNoThreadLocals() throws Exception {
        CompletableFuture<Boolean> hasUser = new CompletableFuture<>();
        USER.set("alice");
        client(settings()).watch(name, event -> hasUser.complete(USER.get() != null));
        USER.remove();
        other.put(name, "");
        assertThat(resultOf(hasUser)).isFalse();
    }
}
