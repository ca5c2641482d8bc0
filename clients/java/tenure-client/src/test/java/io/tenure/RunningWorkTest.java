package io.tenure;

import static io.tenure.support.Waiting.TIMEOUT;
import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.resultOf;
import static java.time.Duration.ofMillis;
import static java.time.Duration.ofSeconds;
import static java.util.Arrays.asList;
import static java.util.Collections.singletonList;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.internal.runtime.StopsWork;
import io.tenure.support.Background;
import io.tenure.support.Jvm;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.junit.jupiter.api.Test;

/** Closing a client while leader loops and annotated methods run. */
class RunningWorkTest extends ServerFixture {
    @Test
    void aLeaderKeepsItsLockAndItsClientUntilItHasStopped() throws Exception {
        Tenure client = client(settings().sessionTtl(SHORT).closeTimeout(LONG));
        CountDownLatch started = new CountDownLatch(1);
        Background<?> loop = Background.start(() -> {
            client.election(name).lead("a", leadership -> {
                awaitInterrupt(started);
                awaitRenewals(client, 1);
                leadership.txn().put(name, "saved").commit();
            });
            return true;
        });
        started.await();
        client.close();
        assertThat(other.get(name)).isNotNull();
        assertThat(ownLeases()).isEmpty();
        loop.join();
    }

    @Test
    void onlyTheLockOfWorkThatContinuesIsLeftToExpire() throws Exception {
        Tenure client = client(settings().closeTimeout(ofMillis(50)));
        DistributedLock read = client.lock(name).shared();
        HeldLock byHand = read.acquire();
        HeldLock covered = read.acquire();
        HeldLock finished = read.acquire();
        CompletableFuture<HeldLock> waiter = client.lock(name).acquireAsync();
        awaitClaims(4);
        CountDownLatch told = new CountDownLatch(1);
        Background.start(() -> covered.coverWork(told::countDown)).join();
        finished.close();
        client.close();
        told.await();
        assertThat(claims()).extracting(KeyValue::createRevision).containsExactlyInAnyOrder(byHand.token(), covered.token());
        assertThat(lossOf(covered).kind()).isEqualTo(Loss.Kind.CLIENT_CLOSED);
        assertThat(lossOf(byHand).kind()).isEqualTo(Loss.Kind.CLIENT_CLOSED);
        assertThatThrownBy(() -> resultOf(waiter)).isInstanceOf(ClosedException.class);
    }

    @Test
    void closeWaitsForTheLockOfAnotherThread() throws Exception {
        Tenure client = client(settings().closeTimeout(LONG));
        HeldLock held = Background.start(() -> client.lock(name).acquire()).join();
        Background<?> closing = Background.start(() -> {
            client.close();
            return true;
        });
        eventually(() -> assertThatThrownBy(() -> client.lock(name + "-new").acquire().close()).isInstanceOf(ClosedException.class));
        held.txn().put(name, "saved").commit();
        held.close();
        closing.join();
        assertThat(ownLeases()).isEmpty();
    }

    @Test
    void theLockOfAnotherThreadIsLeftToExpire() throws Exception {
        Tenure client = client(settings().closeTimeout(ofMillis(50)));
        HeldLock held = Background.start(() -> client.lock(name).acquire()).join();
        client.close();
        assertThat(claims()).extracting(KeyValue::createRevision).containsExactly(held.token());
    }

    @Test
    void closeWaitsForALockThatItsThreadHasPassedToAWorker() throws Exception {
        Tenure client = client(settings().closeTimeout(LONG));
        HeldLock held = client.lock(name).acquire();
        Background<?> worker = Background.start(() -> {
            eventually(() -> assertThatThrownBy(() -> client.lock(name + "-new").acquire().close()).isInstanceOf(ClosedException.class));
            try (HeldLock own = held) {
                return own.txn().put(name, "saved").commit();
            }
        });
        client.close();
        worker.join();
        assertThat(ownLeases()).isEmpty();
    }

    @Test
    void whatTheClosingThreadHasNotReleasedIsLeftToExpire() throws Exception {
        Tenure client = client(settings().closeTimeout(ofMillis(50)));
        resultOf(client.lock(name + "/async").acquireAsync());
        resultOf(client.election(name + "/campaign").campaignAsync("a"));
        client.lock(name + "/a").acquire().reenter().close();
        client.lock(name + "/b").acquire(LONG);
        client.lock(name + "/c").tryAcquire();
        client.lock(name + "/d").tryAcquire(LONG);
        client.lock(name + "/e").asJavaLock().lock();
        client.election(name + "/f").campaign("a");
        client.grant(resource("/g"));
        client.grantWhenFree(resource("/h"), LONG);
        client.grantAll(singletonList(resource("/i")));
        client.close();
        assertThat(claims()).hasSize(11);
    }

    @Test
    void theResourcesOfOtherThreadsAreLeftToExpire() throws Exception {
        Tenure client = client(settings().closeTimeout(ofMillis(50)));
        Background.start(() -> client.grant(resource("/a"))).join();
        Background.start(() -> client.grantWhenFree(resource("/b"), LONG)).join();
        Background.start(() -> client.grantAll(asList(resource("/c"), LeaseSpec.ttl(LONG)))).join();
        resultOf(client.grantAsync(resource("/d")));
        client.close();
        assertThat(claims()).hasSize(4);
        assertThat(ownLeases()).hasSize(4);
    }

    @Test
    void closeWaitsForTheResourceOfAnotherThread() throws Exception {
        Tenure client = client(settings().closeTimeout(LONG));
        Lease lease = Background.start(() -> client.grant(resource(""))).join();
        Background<?> closing = Background.start(() -> {
            client.close();
            return true;
        });
        eventually(() -> assertThatThrownBy(() -> client.grant(resource("-new")).close()).isInstanceOf(ClosedException.class));
        lease.txn().put(name, "saved").commit();
        lease.close();
        closing.join();
        assertThat(ownLeases()).isEmpty();
    }

    private LeaseSpec resource(String suffix) {
        return LeaseSpec.ttl(LONG).resource(name + suffix);
    }

    @Test
    void anInterruptOfGetGivesThePlaceInTheQueueUp() throws Exception {
        other.lock(name).acquire();
        CompletableFuture<HeldLock> timed = tenure.lock(name).acquireAsync();
        awaitClaims(2);
        Thread.currentThread().interrupt();
        assertThatThrownBy(() -> timed.get(1, TimeUnit.HOURS)).isInstanceOf(InterruptedException.class);
        awaitClaims(1);

        CompletableFuture<HeldLock> untimed = tenure.lock(name).acquireAsync();
        awaitClaims(2);
        Thread.currentThread().interrupt();
        assertThatThrownBy(untimed::get).isInstanceOf(InterruptedException.class);
        awaitClaims(1);
    }

    @Test
    void aLeaderMayNotWaitForItsOwnLock() throws Exception {
        DistributedLock own = tenure.lock(name);
        tenure.election(name).lead("a", leadership -> {
            assertFails(IllegalMonitorStateException.class, "wait for itself", own::acquire);
            assertFails(IllegalMonitorStateException.class, "wait for itself", own.asJavaLock()::lock);
            assertFails(IllegalMonitorStateException.class, "wait for itself", own.asJavaLock()::lockInterruptibly);
            assertFails(IllegalMonitorStateException.class, "wait for itself", () -> tenure.election(name).campaign("b"));
            tenure.lock(name + "-other").acquire().close();
            leadership.close();
            own.acquire().close();
        });
    }

    @Test
    void aTimeoutOfGetGivesThePlaceInTheQueueUp() throws Exception {
        Tenure client = client(settings());
        other.lock(name).acquire();
        CompletableFuture<HeldLock> waiter = client.lock(name).acquireAsync();
        awaitClaims(2);
        assertThatThrownBy(() -> waiter.get(1, TimeUnit.MILLISECONDS)).isInstanceOf(TimeoutException.class);
        awaitClaims(1);
    }

    @Test
    void aLongCleanupMayLeaveItsInterruptFlagSet() throws Exception {
        Tenure client = client(settings().closeTimeout(LONG));
        CountDownLatch started = new CountDownLatch(1);
        Background<?> loop = Background.start(() -> {
            client.election(name).lead("a", leadership -> {
                awaitInterrupt(started);
                Thread.currentThread().interrupt();
                for (int i = 0; i < 1100; i++) {
                    client.get(name);
                }
                leadership.txn().put(name, "saved").commit();
            });
            return true;
        });
        started.await();
        client.close();
        loop.join();
        assertThat(other.get(name)).isNotNull();
        assertThat(ownLeases()).isEmpty();
    }

    @Test
    void workThatOutlastsAnEarlyStopStillGetsASecondToEnd() throws Exception {
        Tenure client = client(settings().closeTimeout(ofMillis(50)));
        HeldLock held = client.lock(name).acquire();
        Background.start(() -> held.coverWork(() -> {})).join();
        ((StopsWork) client).stopWork();
        long start = System.nanoTime();
        client.close();
        assertThat(System.nanoTime() - start).isGreaterThanOrEqualTo(ofSeconds(1).toNanos());
    }

    @Test
    void closeDoesNotWaitForItsCaller() throws Exception {
        Tenure client = client(settings().closeTimeout(LONG));
        client.election(name).lead("a", leadership -> {
            client.close();
            assertThat(leadership.isHeld()).isFalse();
            assertThat(claims()).hasSize(1);
        });
    }

    @Test
    void aCallbackOfTheWorkCountsAsTheCaller() throws Exception {
        Tenure client = client(settings().closeTimeout(LONG));
        HeldLock held = client.lock(name).acquire();
        Background.start(() -> held.coverWork(client::close)).join();
        client.close();
        assertThat(claims()).hasSize(1);
    }

    @Test
    void aShutdownHookDoesNotWaitForWorkThatExits() throws Exception {
        Jvm.run(ExitingLeader.class, server.endpoint(), name);
        assertThat(claims()).hasSize(1);
    }

    @Test
    void aShutdownHookDoesNotWaitForAHolderThatExits() throws Exception {
        Jvm.run(ExitingLeader.class, server.endpoint(), name, "by hand");
        assertThat(claims()).hasSize(1);
    }

    @Test
    void onlyRunningWorkMayStartMoreWork() throws Exception {
        Tenure client = client(settings().closeTimeout(LONG));
        CountDownLatch started = new CountDownLatch(1);
        Background<Boolean> work = Background.start(() -> {
            try (HeldLock held = client.lock(name).acquire(); HeldLock nested = client.lock(name + 2).acquire()) {
                held.coverWork();
                awaitInterrupt(started);
                assertThatThrownBy(Background.start(nested::coverWork)::join).isInstanceOf(ClosedException.class);
                nested.coverWork();
            }
            return Thread.interrupted();
        });
        started.await();
        client.close();
        assertThat(work.join()).as("the interrupt flag").isFalse();
        assertThat(ownLeases()).isEmpty();
    }

    @Test
    void aNegativeTimeoutIsRefused() {
        assertFails(InvalidArgumentException.class, "close timeout", () -> settings().closeTimeout(ofSeconds(-1)));
    }

    private static void awaitInterrupt(CountDownLatch started) {
        started.countDown();
        assertThatThrownBy(new CountDownLatch(1)::await).isInstanceOf(InterruptedException.class);
    }

    static final class ExitingLeader {
        private ExitingLeader() {}

        public static void main(String[] arguments) throws InterruptedException {
            Tenure client = Tenure.builder().endpoints(arguments[0]).requestTimeout(TIMEOUT).sessionTtl(LONG).closeTimeout(LONG).build();
            Runtime.getRuntime().addShutdownHook(new Thread(client::close));
            if (arguments.length > 2) {
                client.election(arguments[1]).campaign("a");
                System.exit(0);
            }
            client.election(arguments[1]).lead("a", leadership -> System.exit(0));
        }
    }
}
