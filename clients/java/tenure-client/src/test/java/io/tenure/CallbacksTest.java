package io.tenure;

import static io.tenure.support.Waiting.TIMEOUT;
import static io.tenure.support.Waiting.resultOf;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeoutException;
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
    @EnabledForJreRange(min = JRE.JAVA_9)
    void anAcquisitionEndsWithItsLastStage() throws Exception {
        other.lock(name).acquire();
        CompletableFuture<HeldLock> call = tenure.lock(name).acquireAsync();
        CompletableFuture<Void> work = call.thenAccept(HeldLock::close);
        awaitClaims(2);
        call.thenRun(() -> {}).cancel(false);
        assertThat(call).isNotDone();
        work.completeExceptionally(new TimeoutException());
        assertThat(call).isCancelled();
        awaitClaims(1);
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
