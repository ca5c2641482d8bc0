package io.tenure;

import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.resultOf;
import static java.time.Duration.ofMillis;
import static java.time.Duration.ofSeconds;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.support.Background;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/** The kinds of locks, and their handles. */
class LockTest extends ServerFixture {
    @Test
    void callersOfOneAndOfSeveralClientsAreServedInOrder() throws Exception {
        List<CompletableFuture<HeldLock>> calls = new ArrayList<>();
        for (Tenure client : Arrays.asList(tenure, tenure, other, tenure, other)) {
            calls.add(client.lock(name).acquireAsync());
            awaitClaims(calls.size());
        }
        long token = 0;
        while (!calls.isEmpty()) {
            try (HeldLock held = resultOf(calls.remove(0))) {
                assertThat(calls).noneMatch(CompletableFuture::isDone);
                assertThat(held.token()).isGreaterThan(token);
                token = held.token();
            }
        }
        assertThat(tenure.metric(Metric.LOCKS_ACQUIRED)).isEqualTo(3);
        assertThat(tenure.metric(Metric.LOCK_WAIT_NANOS)).isPositive();
    }

    @Test
    void aTimeoutLimitsOnlyTheWaitForOthers() throws Exception {
        other.lock(name).acquire(Duration.ZERO);
        assertThat(tenure.lock(name).tryAcquire()).isNull();
        assertThat(tenure.lock(name).tryAcquire(ofMillis(50))).isNull();
        assertFails(LockTimeoutException.class, name, () -> tenure.lock(name).acquire(ofMillis(50)));
        assertThat(tenure.metric(Metric.LOCK_TIMEOUTS)).isEqualTo(3);
        awaitClaims(1);
    }

    @Test
    void readersShareButDoNotOvertakeAWriter() throws Exception {
        HeldLock first = tenure.lock(name).shared().acquire();
        HeldLock second = tenure.lock(name).shared().acquire(Duration.ZERO);
        CompletableFuture<HeldLock> writer = other.lock(name).acquireAsync();
        awaitClaims(3);
        second.close();
        assertThat(tenure.lock(name).shared().tryAcquire(ofMillis(100))).isNull();
        assertThat(writer).isNotDone();
        first.close();
        resultOf(writer).close();
    }

    @Test
    void aSemaphoreHasTheStoredNumberOfPermits() throws Exception {
        DistributedLock semaphore = tenure.lock(name).permits(2);
        HeldLock first = semaphore.acquire();
        other.lock(name).permits(2).acquire();
        assertThat(semaphore.tryAcquire()).isNull();
        awaitClaims(2);
        assertFails(InvalidArgumentException.class, "has 2 permits, not 5", () -> other.lock(name).permits(5).acquire());
        CompletableFuture<HeldLock> third = semaphore.acquireAsync();
        CompletableFuture<HeldLock> fourth = semaphore.acquireAsync();
        awaitClaims(4);
        first.close();
        resultOf(third);
        assertThat(fourth).isNotDone();
        semaphore.resize(3);
        resultOf(fourth).close();
    }

    @Test
    void severalNamesInAnyOrderCauseNoDeadlock() throws Exception {
        CompletableFuture<?>[] turns = new CompletableFuture<?>[30];
        Arrays.setAll(turns, i -> (i % 2 == 0 ? tenure : other).lock(name + i % 3).and(name + (i + 1) % 3)
                .acquireAsync().thenCompose(HeldLock::closeAsync));
        resultOf(CompletableFuture.allOf(turns));
        assertThat(other.list(name)).isEmpty();
    }

    @Test
    void theOtherNamesOfABrokenLockStayUntilItIsClosed() throws Exception {
        String[] more = IntStream.range(1, 63).mapToObj(i -> name + i).toArray(String[]::new);
        HeldLock held = tenure.lock(name + 0).and(name).and(more).acquire();
        assertThat(held.name()).isEqualTo(name);
        assertThat(other.list(name)).hasSize(64).allMatch(claim -> claim.createRevision() == held.token());
        held.txn().get(name).commit();
        deleteClaims();
        lossOf(held);
        assertThat(other.lock(name + 0).tryAcquire()).isNull();
        assertThatThrownBy(held::close).isInstanceOf(LockLostException.class);
        eventually(() -> assertThat(other.list(name)).isEmpty());
    }

    @Test
    void aLimitReleasesTheLock() throws Exception {
        HeldLock held = tenure.lock(name).expireAfter(ofMillis(200)).acquire();
        other.lock(name).acquire();
        assertThat(held.isHeld()).isFalse();
        assertThat(lossOf(held).kind()).isEqualTo(Loss.Kind.HELD_TOO_LONG);
    }

    @Test
    void aLimitAlsoReleasesTheOtherNamesOfABrokenLock() throws Exception {
        tenure.lock(name).and(name + 2).expireAfter(ofSeconds(2)).acquire();
        deleteClaims();
        eventually(() -> assertThat(other.list(name)).isEmpty());
    }

    @Test
    void longerNamesAndDataAreNotInTheQueue() throws Exception {
        other.lock(name + "/订单").permits(2).acquire();
        tenure.lock(name).acquire(Duration.ZERO).close();
        other.put(name + "/data", "text");
        tenure.lock(name).acquire(Duration.ZERO).close();
    }

    @Test
    void theLastHandleReleasesOnAnyThread() throws Exception {
        HeldLock outer = tenure.lock(name).acquire();
        HeldLock inner = outer.reenter();
        outer.close();
        outer.close();
        assertThat(outer.isHeld()).isFalse();
        assertThatThrownBy(outer::reenter).isInstanceOf(LockLostException.class);
        assertFails(LockLostException.class, "released", outer.txn().put(name, "late")::commit);
        assertThat(inner.txn().ifPresent(name).commit().succeeded()).isFalse();
        Background.start(() -> resultOf(inner.closeAsync())).join();
        assertThat(claims()).isEmpty();
    }

    @Test
    void aGuardedWriteFailsBeforeTheHolderKnowsOfTheLoss() throws Exception {
        HeldLock held = tenure.lock(name).acquire();
        proxy.silence();
        deleteClaims();
        CompletableFuture<TxnResult> write = held.txn().put(name, "late").commitAsync();
        proxy.restore();
        assertThatThrownBy(() -> resultOf(write)).isInstanceOf(LockLostException.class);
        assertThat(other.get(name)).isNull();
    }

    @Test
    void releasesAndClosedSubscriptionsCallNothing() throws Exception {
        List<Loss> losses = new CopyOnWriteArrayList<>();
        try (HeldLock released = tenure.lock(name).acquire()) {
            released.onLost(losses::add);
        }
        HeldLock held = tenure.lock(name).acquire();
        held.onLost(losses::add).close();
        deleteClaims();
        lossOf(held);
        assertThat(losses).isEmpty();
    }

    @Test
    void fiveThousandAcquisitionsCauseNoReconnect() throws Exception {
        // Two callers for each name, so that most acquisitions wait. Those for a semaphore use a watch.
        CompletableFuture<?>[] callers = new CompletableFuture<?>[20];
        Arrays.setAll(callers, i -> {
            DistributedLock lock = other.lock(name + i / 2);
            return takeTurns(i < callers.length / 2 ? lock : lock.permits(1), 250);
        });
        for (CompletableFuture<?> caller : callers) {
            caller.get();
        }
        assertThat(other.metric(Metric.LOCKS_ACQUIRED)).isEqualTo(5000);
        assertThat(other.metric(Metric.CONNECTIONS_OPENED)).as("one for calls, and one for renewals").isEqualTo(2);
    }

    private static CompletableFuture<Void> takeTurns(DistributedLock lock, int count) {
        CompletableFuture<Void> turn = lock.acquireAsync().thenCompose(HeldLock::closeAsync);
        return count == 1 ? turn : turn.thenCompose(done -> takeTurns(lock, count - 1));
    }
}
