package io.tenure;

import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.resultOf;
import static java.time.Duration.ofMillis;
import static java.time.Duration.ofSeconds;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.support.Background;
import java.io.Closeable;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Supplier;
import org.junit.jupiter.api.Test;

/** Interrupts, cancellations and failed releases leave nothing behind. */
class ReleaseTest extends ServerFixture {
    @Test
    void anInterruptAtAnyPointLeavesNoClaimAndNoLease() throws Exception {
        Random random = new Random(1);
        HeldLock held = tenure.lock(name).acquire();
        proxy.delay(ofMillis(1));
        for (int round = 0; round < 120; round++) {
            if (round == 60) {
                // Until now, each caller needed a child lease, and had to wait.
                held.close();
            }
            Background<Boolean> caller = Background.start(() -> {
                try (HeldLock own = tenure.lock(name).acquire()) {
                    return own.isHeld();
                } catch (InterruptedException e) {
                    return true;
                }
            });
            LockSupport.parkNanos(random.nextInt(12_000_000));
            caller.thread.interrupt();
            assertThat(caller.join()).isTrue();
        }
        tenure.lock(name).acquire().close();
        awaitClaims(0);
        eventually(() -> assertThat(ownLeases()).as("only the shared session").extracting(LeaseInfo::parent).containsExactly(0L));
        eventually(() -> assertThat(tenure.metric(Metric.LOCKS_WAITING) + tenure.metric(Metric.LOCKS_HELD)).isZero());
    }

    @Test
    void cancelledCallsAreUndoneAfterTheServerHasAppliedThem() throws Exception {
        LeaseSpec spec = LeaseSpec.ttl(LONG).resource(name);
        List<Supplier<CompletableFuture<?>>> calls = Arrays.asList(
                () -> tenure.lock(name).acquireAsync(),
                () -> tenure.election(name).campaignAsync("a"),
                () -> tenure.grantAsync(spec),
                () -> tenure.grantAllAsync(Collections.singletonList(spec)),
                () -> tenure.grantWhenFreeAsync(spec, LONG));
        for (Supplier<CompletableFuture<?>> call : calls) {
            tenure.lock(name).acquire().close();
            cancelWhenApplied(call);
        }
        eventually(() -> assertThat(ownLeases()).hasSize(1));
    }

    @Test
    void aCancelledDetachedGrantFreesItsResource() {
        tenure.ping();
        cancelWhenApplied(() -> tenure.grantDetachedAsync(LeaseSpec.ttl(LONG).resource(name)));
    }

    private void cancelWhenApplied(Supplier<CompletableFuture<?>> start) {
        proxy.silenceResponses();
        CompletableFuture<?> call = start.get();
        awaitClaims(1);
        assertThat(call.cancel(true)).isTrue();
        proxy.restore();
        awaitClaims(0);
    }

    @Test
    void aFutureThatTheProgramTimesOutLeavesTheQueue() throws Exception {
        other.lock(name).acquire();
        CompletableFuture<HeldLock> call = tenure.lock(name).acquireAsync();
        awaitClaims(2);
        call.completeExceptionally(new TimeoutException());
        awaitClaims(1);
    }

    @Test
    void aReleaseWorksOnAnInterruptedThread() throws Exception {
        HeldLock held = tenure.lock(name).acquire().interruptOnLoss();
        Thread.currentThread().interrupt();
        held.close();
        assertThat(Thread.interrupted()).isTrue();
        assertThat(claims()).isEmpty();
    }

    @Test
    void aFailedReleaseIsRetried() throws Exception {
        Tenure client = client(settings().requestTimeout(ofSeconds(2)));
        HeldLock held = client.lock(name).acquire();
        Lease lease = client.grantWhenFree(LeaseSpec.ttl(LONG).resource(name + "-lease"), LONG);
        proxy.down();
        CompletableFuture<Void> revocation = lease.revokeAsync("");
        held.close();
        assertThatThrownBy(() -> resultOf(revocation)).isInstanceOf(UnavailableException.class);
        assertThat(other.list(name)).hasSize(2);
        proxy.restore();
        eventually(() -> assertThat(other.list(name)).isEmpty());
    }

    @Test
    void aCancelledGrpcContextDoesNotStopARelease() throws Exception {
        Class<?> type = contextClass();
        Object context = type.getMethod("withCancellation").invoke(type.getMethod("current").invoke(null));
        ((Closeable) context).close();
        HeldLock held = tenure.lock(name).acquire();
        type.getMethod("run", Runnable.class).invoke(context, (Runnable) held::close);
        assertThat(claims()).isEmpty();
    }

    /** Returns the class that the client's own gRPC looks at. Another copy could not affect it. */
    private static Class<?> contextClass() throws ClassNotFoundException {
        try {
            return Class.forName("io.tenure.shaded.io.grpc.Context");
        } catch (ClassNotFoundException e) {
            return Class.forName("io.grpc.Context");
        }
    }

    @Test
    void aLateReleaseThrowsAndKeepsTheNextHolder() throws Exception {
        HeldLock first = tenure.lock(name).acquire();
        KeyValue claim = claims().get(0);
        proxy.silence();
        CompletableFuture<Void> release = first.closeAsync();
        deleteClaims();
        // The next holder in the same session has the same key.
        other.txn().put(claim.key(), "", claim.leaseId()).commit();
        proxy.restore();
        assertThatThrownBy(() -> resultOf(release)).isInstanceOf(LockLostException.class);
        assertThat(claims()).hasSize(1);
    }

    @Test
    void closingALostLockThrowsOnce() throws Exception {
        HeldLock first = tenure.lock(name).acquire();
        assertThat(first.breakReason()).isNull();
        server.run("lock", "break", name, "--reason", "it hangs");
        assertThat(lossOf(first).kind()).isEqualTo(Loss.Kind.CLAIM_DELETED);
        assertThat(first.breakReason()).contains("it hangs");
        HeldLock next = tenure.lock(name).acquire();
        assertFails(LockLostException.class, name, first::close);
        first.close();
        next.close();
    }

    @Test
    void theInterruptForALossEndsWithTheBlock() {
        assertNoInterruptAfterALostBlock();
    }

    private void assertNoInterruptAfterALostBlock() {
        assertThatThrownBy(() -> {
            try (HeldLock held = tenure.lock(name).acquire().interruptOnLoss()) {
                breakAndAwaitInterrupt(held);
            }
        }).isInstanceOf(LockLostException.class);
        assertThat(Thread.interrupted()).isFalse();
    }

    @Test
    void closingALockKeepsTheInterruptForAnotherLoss() throws Exception {
        for (int closedFirst = 0; closedFirst < 2; closedFirst++) {
            HeldLock[] locks = {tenure.lock(name).acquire().interruptOnLoss(), tenure.lock(name + 2).acquire().interruptOnLoss()};
            breakAndAwaitInterrupt(locks[0]);
            // A blocking call of the client also clears the flag until it returns.
            assertThat(Thread.interrupted()).isTrue();
            breakAndAwaitInterrupt(locks[1]);
            assertThatThrownBy(locks[closedFirst]::close).isInstanceOf(LockLostException.class);
            assertThat(Thread.currentThread().isInterrupted()).isTrue();
            assertThatThrownBy(locks[1 - closedFirst]::close).isInstanceOf(LockLostException.class);
            assertThat(Thread.interrupted()).isFalse();
        }
    }

    @Test
    void aLostLockThatIsNeverClosedKeepsNoLaterInterrupt() throws Exception {
        breakAndAwaitInterrupt(tenure.lock(name).acquire().interruptOnLoss());
        assertThat(Thread.interrupted()).isTrue();
        assertNoInterruptAfterALostBlock();
    }

    private void breakAndAwaitInterrupt(HeldLock held) {
        other.txn().deletePrefix(held.name() + "/").commit();
        while (!Thread.currentThread().isInterrupted()) {
            LockSupport.park(held);
        }
    }
}
