package io.tenure;

import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.resultOf;
import static java.time.Duration.ofMillis;
import static java.time.Duration.ofMinutes;
import static java.time.Duration.ofSeconds;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.support.Background;
import java.util.Arrays;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** A thread asks for more than it holds: the exclusive side, further names, or more time. */
@SuppressWarnings("LockNotBeforeTry")
class ReentryTest extends ServerFixture {
    @Test
    void onlyTheLastReaderCanUpgrade() throws Exception {
        ThreadLock read = tenure.lock(name).shared().asUpgradableLock();
        ThreadLock write = tenure.lock(name).asUpgradableLock();
        HeldLock earlier = other.lock(name).shared().acquire();
        read.lock();
        assertFails(LockTimeoutException.class, "someone else shares it", write::lock);
        earlier.close();
        HeldLock later = other.lock(name).shared().acquire();
        assertThat(write.tryLock(1, TimeUnit.DAYS)).isFalse();
        later.close();
        write.lock();
        assertThat(other.lock(name).shared().tryAcquire()).isNull();
        write.held().txn().put(name, "").commit();
        write.unlock();
        read.unlock();
        assertThat(claims()).isEmpty();
    }

    @Test
    void anUpgradeStaysAheadOfWaiters() throws Exception {
        tenure.lock(name).shared().asJavaLock().lock();
        CompletableFuture<HeldLock> writer = other.lock(name).acquireAsync();
        CompletableFuture<HeldLock> reader = other.lock(name).shared().acquireAsync();
        awaitClaims(3);
        assertThat(tenure.lock(name).asUpgradableLock().tryLock()).isTrue();
        writer.cancel(false);
        awaitClaims(2);
        assertThat(other.lock(name).shared().tryAcquire(ofMillis(100))).isNull();
        assertThat(reader).isNotDone();
    }

    @Test
    void heldAndNewNamesBecomeOneLock() throws Exception {
        ThreadLock first = tenure.lock(name + 1).and(name + 2).asUpgradableLock();
        ThreadLock second = tenure.lock(name + 1).and(name).asUpgradableLock();
        first.lock();
        HeldLock rival = other.lock(name).acquire();
        Background.start(() -> {
            awaitClaims(2);
            return rival.closeAsync();
        });
        second.lock();
        HeldLock held = second.held();
        assertThat(held.token(name)).isGreaterThan(rival.token());
        assertThat(held.token()).isEqualTo(held.token(name + 1)).isEqualTo(first.held().token());
        assertFails(InvalidArgumentException.class, "is not a name", () -> held.token("unknown"));
        first.unlock();
        held.reenter().close();
        held.txn().put(name, "").commit();
        deleteClaims();
        assertThatThrownBy(() -> held.txn().delete(name).commit()).isInstanceOf(LockLostException.class);
        assertThatThrownBy(second::unlock).isInstanceOf(LockLostException.class);
        assertThat(other.list(name)).extracting(KeyValue::key).containsExactly(name);
    }

    @Test
    void addingANameFailsInsteadOfDeadlocking() throws Exception {
        ThreadLock one = tenure.lock(name).asUpgradableLock();
        one.lock();
        CompletableFuture<HeldLock> rival = other.lock(name).and(name + 2).acquireAsync();
        awaitClaims(2);
        assertThatThrownBy(tenure.lock(name).and(name + 2).asUpgradableLock()::lock).isInstanceOf(LockTimeoutException.class);
        one.unlock();
        resultOf(rival).close();
    }

    @Test
    void addingANameWaitsIfThereIsNoCycle() throws Exception {
        HeldLock busy = other.lock(name + 2).acquire();
        tenure.lock(name).asJavaLock().lock();
        CompletableFuture<HeldLock> waiter = other.lock(name).acquireAsync();
        awaitClaims(2);
        ThreadLock both = tenure.lock(name).and(name + 2).asUpgradableLock();
        long start = System.nanoTime();
        assertThat(both.tryLock(3, TimeUnit.SECONDS)).isFalse();
        assertThat(System.nanoTime() - start).isGreaterThanOrEqualTo(TimeUnit.SECONDS.toNanos(3));
        busy.close();
        both.lock();
        assertThat(waiter).isNotDone();
    }

    @Test
    @Tag("long")
    void aStallEndsOnlyACallWithoutATimeout() throws Exception {
        Background<?> cycle = Background.start(() -> {
            tenure.lock(name + "a").asJavaLock().lock();
            other.lock(name + "a").and(name + "b").acquireAsync();
            eventually(() -> assertThat(other.list(name + "b/")).hasSize(1));
            other.lock(name + "b").and(name + "c").acquireAsync();
            eventually(() -> assertThat(other.list(name + "c/")).hasSize(1));
            ThreadLock ascending = tenure.lock(name + "a").and(name + "c").asUpgradableLock();
            return assertThatThrownBy(ascending::lock).isInstanceOf(LockTimeoutException.class);
        });
        tenure.lock(name).asJavaLock().lock();
        other.lock(name).acquireAsync();
        other.lock(name + 2).expireAfter(ofSeconds(35)).acquire();
        assertThat(tenure.lock(name).and(name + 2).asUpgradableLock().tryLock(1, TimeUnit.DAYS)).isTrue();
        cycle.join();
    }

    @Test
    void twoThreadsThatAddEachOthersNamesFindTheirCycle() throws Exception {
        CountDownLatch holding = new CountDownLatch(2);
        Background<Boolean> rival = Background.start(() -> holdAndAdd(other, name + 2, name, holding));
        assertThat(Arrays.asList(holdAndAdd(tenure, name, name + 2, holding), rival.join())).contains(false);
    }

    private static boolean holdAndAdd(Tenure client, String held, String added, CountDownLatch holding) throws InterruptedException {
        ThreadLock first = client.lock(held).asJavaLock();
        first.lock();
        try {
            holding.countDown();
            holding.await();
            return client.lock(held).and(added).asUpgradableLock().tryLock(1, TimeUnit.DAYS);
        } finally {
            first.unlock();
        }
    }

    @Test
    void aReentryExtendsTheLimitAndNeverShortensIt() {
        ThreadLock lock = tenure.lock(name).expireAfter(ofMinutes(5)).asJavaLock();
        lock.lock();
        tenure.lock(name).expireAfter(ofMinutes(15)).asJavaLock().lock();
        tenure.lock(name).expireAfter(ofMillis(1)).asJavaLock().lock();
        assertThat(lock.held().remaining()).isBetween(ofMinutes(10), ofMinutes(15));
        tenure.lock(name).asJavaLock().lock();
        assertThat(lock.held().remaining()).isGreaterThan(ofMinutes(15));
        lock.unlock();
        assertThat(lock.held().remaining()).isBetween(ofMinutes(10), ofMinutes(15));
    }
}
