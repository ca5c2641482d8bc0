package io.tenure;

import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.resultOf;
import static java.time.Duration.ofMillis;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.support.Background;
import io.tenure.support.Logs;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledForJreRange;
import org.junit.jupiter.api.condition.JRE;

/** Locks that belong to threads. */
@SuppressWarnings("LockNotBeforeTry")
class ThreadLockTest extends ServerFixture {
    @Test
    void anotherThreadCannotUnlock() throws Exception {
        ThreadLock lock = tenure.lock(name).asJavaLock();
        lock.lock();
        assertThat(Background.start(() -> {
            assertFails(IllegalMonitorStateException.class, "has not locked", lock::unlock);
            assertFails(IllegalMonitorStateException.class, "has not locked", lock::held);
            return lock.isHeldByCurrentThread() || lock.tryLock() || lock.tryLock(20, TimeUnit.MILLISECONDS);
        }).join()).isFalse();
        assertThat(lock.holdCount()).isOne();
        assertThat(other.lock(name).tryAcquire()).isNull();
        lock.unlock();
    }

    @Test
    void theLockOfADeadThreadIsReleased() throws Exception {
        try (Logs logs = Logs.capture()) {
            assertThat(Background.start(() -> tenure.lock(name).asJavaLock().tryLock()).join()).isTrue();
            logs.await("WARNING", name, "has died");
            awaitClaims(0);
        }
    }

    @Test
    void allViewsReenter() throws Exception {
        ThreadLock lock = tenure.lock(name).asJavaLock();
        lock.lockInterruptibly();
        assertThat(tenure.lock(name).asJavaLock().tryLock()).isTrue();
        assertThat(lock.holdCount()).isEqualTo(2);
        lock.unlock();
        assertThat(claims()).extracting(KeyValue::createRevision).containsExactly(lock.held().token());
        lock.unlock();
        assertThat(claims()).isEmpty();
    }

    @Test
    void eachSideHasItsOwnCount() {
        ThreadLock write = tenure.lock(name).asJavaLock();
        ThreadLock read = tenure.lock(name).shared().asJavaLock();
        write.lock();
        read.lock();
        write.unlock();
        assertThat(write.isHeldByCurrentThread()).isFalse();
        assertFails(IllegalMonitorStateException.class, "has not locked", write::unlock);
        assertThat(claims()).hasSize(1);
        read.unlock();
        assertThat(claims()).isEmpty();
    }

    @Test
    void overlappingNamesNeverWaitForTheirOwnThread() {
        ThreadLock both = tenure.lock(name).and("first").asJavaLock();
        ThreadLock one = tenure.lock(name).asJavaLock();
        both.lock();
        assertThat(one.tryLock()).isTrue();
        both.unlock();
        assertThat(claims()).hasSize(1);
        one.unlock();
        assertThat(claims()).isEmpty();
        one.lock();
        assertFails(IllegalMonitorStateException.class, "lock all names in the first call", both::tryLock);
        one.unlock();
    }

    @Test
    void reentryThrowsAfterALoss() throws Exception {
        ThreadLock lock = tenure.lock(name).asJavaLock();
        lock.lock();
        deleteClaims();
        lossOf(lock.held());
        assertThatThrownBy(lock::tryLock).isInstanceOf(LockLostException.class);
        assertThatThrownBy(() -> lock.tryLock(1, TimeUnit.SECONDS)).isInstanceOf(LockLostException.class);
        assertThat(lock.isHeldByCurrentThread()).isTrue();
        assertThatThrownBy(lock::unlock).isInstanceOf(LockLostException.class);
        lock.lock();
        lock.unlock();
    }

    @Test
    void onlyLockIgnoresAnInterrupt() {
        ThreadLock lock = tenure.lock(name).asJavaLock();
        Thread.currentThread().interrupt();
        lock.lock();
        assertThatThrownBy(lock::lockInterruptibly).isInstanceOf(InterruptedException.class);
        lock.unlock();
        assertThat(claims()).isEmpty();
    }

    @Test
    void upgradesAndConditionsAreRefused() {
        ThreadLock read = tenure.lock(name).shared().asJavaLock();
        read.lock();
        assertFails(IllegalMonitorStateException.class, "would wait for itself", tenure.lock(name).asJavaLock()::lock);
        assertFails(UnsupportedOperationException.class, "watch a key", read::newCondition);
        read.unlock();
    }

    @Test
    void aLockWithALimitNeedsNoUnlock() {
        tenure.lock(name).expireAfter(ofMillis(50)).asJavaLock().lock();
        awaitClaims(0);
        ThreadLock lock = tenure.lock(name).asJavaLock();
        lock.lock();
        assertThat(lock.holdCount()).isOne();
        lock.unlock();
    }

    @Test
    void aTryForAPermitThatFailsDoesNotQueue() throws Exception {
        DistributedLock semaphore = tenure.lock(name).permits(2);
        semaphore.acquire();
        assertThat(semaphore.tryAcquire()).isNotNull();
        long before = other.put(name + "-revision", "");
        assertThat(other.lock(name).permits(2).tryAcquire()).isNull();
        assertThat(other.put(name + "-revision", "")).isEqualTo(before + 1);
    }

    @Test
    void threadsThatSpinOnTryLockAllGetTheirTurns() throws Exception {
        AtomicInteger inside = new AtomicInteger();
        List<Background<?>> spinners = new ArrayList<>();
        for (Tenure client : Arrays.asList(tenure, tenure, tenure, other, other, other)) {
            ThreadLock lock = client.lock(name).asJavaLock();
            spinners.add(Background.start(() -> {
                for (int turn = 0; turn < 10; turn++) {
                    while (!lock.tryLock()) {
                        LockSupport.parkNanos(100_000);
                    }
                    assertThat(inside.incrementAndGet()).isOne();
                    lock.held().txn().put(name, "").commit();
                    inside.decrementAndGet();
                    lock.unlock();
                }
                return true;
            }));
        }
        for (Background<?> spinner : spinners) {
            spinner.join();
        }
        awaitClaims(0);
    }

    @Test
    @EnabledForJreRange(min = JRE.JAVA_21)
    void moreVirtualThreadsThanCarriersCanWait() throws Exception {
        ExecutorService threads = (ExecutorService) Executors.class.getMethod("newVirtualThreadPerTaskExecutor").invoke(null);
        HeldLock held = other.lock(name).acquire();
        ThreadLock lock = tenure.lock(name).asJavaLock();
        CompletableFuture<?>[] turns = new CompletableFuture<?>[300];
        Arrays.setAll(turns, i -> CompletableFuture.runAsync(() -> {
            lock.lock();
            lock.unlock();
        }, threads));
        eventually(() -> assertThat(tenure.metric(Metric.LOCKS_WAITING)).isEqualTo(turns.length));
        held.close();
        resultOf(CompletableFuture.allOf(turns));
        threads.shutdown();
    }
}
