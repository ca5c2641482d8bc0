package io.tenure;

import static io.tenure.support.Waiting.resultOf;
import static java.time.Duration.ofMillis;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.support.Background;
import io.tenure.support.Logs;
import java.util.concurrent.CompletableFuture;
import org.assertj.core.api.ThrowableAssert.ThrowingCallable;
import org.junit.jupiter.api.Test;

/** A thread asks without a timeout for a lock that it has acquired before. */
@SuppressWarnings("LockNotBeforeTry")
class NestedCallTest extends ServerFixture {
    @Test
    void theOwnerOfAJavaLockMayNotWaitForIt() throws Exception {
        DistributedLock lock = tenure.lock(name);
        lock.asJavaLock().lock();
        assertRefused(lock::acquire);
        assertRefused(lock.shared()::acquire);
        assertRefused(tenure.lock("a").and(name)::acquire);
        assertRefused(() -> tenure.election(name).lead("a", leadership -> {}));
        try (Lease lease = tenure.grant(LeaseSpec.ttl(LONG))) {
            assertRefused(lease.lock(name).asJavaLock()::lock);
        }
        assertThat(lock.tryAcquire()).isNull();
        lock.asJavaLock().unlock();
        lock.acquire().close();
    }

    @Test
    void coveredWorkOwnsItsLockUntilItEnds() throws Exception {
        DistributedLock lock = tenure.lock(name);
        HeldLock held = lock.acquire();
        Subscription work = held.coverWork();
        assertRefused(lock::acquire);
        assertRefused(lock.asJavaLock()::lockInterruptibly);
        work.close();
        // This work can run on any thread.
        held.coverWork(() -> {});
        Background.start(() -> {
            awaitClaims(2);
            return held.closeAsync();
        });
        lock.acquire().close();
    }

    @Test
    void anOwnerReentersTheSharedSideAheadOfAWriter() throws Exception {
        DistributedLock read = tenure.lock(name).shared();
        read.asJavaLock().lock();
        CompletableFuture<HeldLock> writer = other.lock(name).acquireAsync();
        awaitClaims(2);
        read.acquire().close();
        assertThat(claims()).hasSize(2);
        assertRefused(tenure.lock(name)::acquire);
        read.asJavaLock().unlock();
        resultOf(writer).close();
    }

    @Test
    void anOwnerOfAllPermitsMayNotWaitForAnother() throws Exception {
        DistributedLock semaphore = tenure.lock(name).permits(2);
        try (HeldLock first = semaphore.acquire()) {
            first.coverWork();
            try (HeldLock second = semaphore.acquire()) {
                second.coverWork();
                assertRefused(semaphore::acquire);
            }
        }
    }

    @Test
    void anOwnerMayWaitForTheEndOfItsTimeLimit() throws Exception {
        tenure.lock(name).expireAfter(ofMillis(300)).asJavaLock().lock();
        tenure.lock(name).acquire().close();
    }

    @Test
    void aThreadMayWaitForALockThatItHasPassedOnAndIsWarned() throws Exception {
        try (Logs logs = Logs.capture()) {
            HeldLock held = tenure.lock(name).acquire();
            Background<?> worker = Background.start(() -> {
                logs.await("may be waiting for itself", name);
                return held.closeAsync();
            });
            tenure.lock(name).acquire().close();
            worker.join();
        }
    }

    private static void assertRefused(ThrowingCallable call) {
        assertFails(IllegalMonitorStateException.class, "wait for itself", call);
    }
}
