package io.tenure;

import static io.tenure.support.Waiting.resultOf;
import static java.time.Duration.ofMillis;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.internal.runtime.Futures;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/** Locks with several holders: shared locks and semaphores. */
class SharingTest extends ServerFixture {
    @Test
    void readersEnterTogether() throws Exception {
        assertEnterTogether(tenure.lock(name).shared());
    }

    @Test
    void takersOfFreePermitsEnterTogether() throws Exception {
        assertEnterTogether(tenure.lock(name).permits(200));
        assertThat(other.lock(name).permits(200).tryAcquire()).isNull();
    }

    /** One after another, the calls would take longer than the request timeout. */
    private void assertEnterTogether(DistributedLock lock) throws Exception {
        lock.acquire().close();
        proxy.delay(ofMillis(150));
        List<CompletableFuture<HeldLock>> calls = new ArrayList<>();
        IntStream.range(0, 200).forEach(i -> calls.add(lock.acquireAsync(Duration.ZERO)));
        resultOf(Futures.all(calls));
        assertThat(claims()).hasSize(200);
    }

    @Test
    void aReaderNeverOvertakesAWriter() throws Exception {
        DistributedLock lock = tenure.lock(name);
        lock.acquire().close();
        CompletableFuture<HeldLock> first = lock.shared().acquireAsync();
        CompletableFuture<HeldLock> writer = lock.acquireAsync();
        List<CompletableFuture<HeldLock>> later = Arrays.asList(lock.shared().acquireAsync(), lock.shared().acquireAsync());
        awaitClaims(4);
        resultOf(first).close();
        HeldLock written = resultOf(writer);
        assertThat(later).noneMatch(CompletableFuture::isDone);
        written.close();
        resultOf(Futures.all(later));
    }

    @Test
    void earlierNumbersOfPermitsAreAcceptedAndTheStoredOneApplies() throws Exception {
        other.lock(name).permits(1).acquire();
        other.lock(name).resize(5);
        other.lock(name).resize(2);
        assertThat(tenure.lock(name).permits(1).tryAcquire()).isNotNull();
        assertThat(tenure.lock(name).permits(5).tryAcquire()).isNull();
        assertFails(InvalidArgumentException.class, "has 2 permits, not 7", tenure.lock(name).permits(7)::tryAcquire);
        server.run("compact", Long.toString(other.put(name + "-later", "")));
        assertThat(tenure.lock(name).permits(7).tryAcquire()).isNull();
    }

    @Test
    void aLongHistoryCountsAsAMatch() {
        IntStream.rangeClosed(1, 17).forEach(other.lock(name)::resize);
        assertFails(InvalidArgumentException.class, "not 99", tenure.lock(name).permits(99)::tryAcquire);
        other.lock(name).resize(18);
        assertThat(tenure.lock(name).permits(99).tryAcquire()).isNotNull();
    }

    @Test
    void anEphemeralSemaphoreLeavesNoKey() throws Exception {
        DistributedLock semaphore = tenure.lock(name).ephemeral().permits(2);
        HeldLock first = semaphore.acquire();
        assertThat(other.lock(name).permits(3).ephemeral().tryAcquire()).isNull();
        HeldLock second = other.lock(name).permits(2).ephemeral().acquire();
        CompletableFuture<HeldLock> third = semaphore.acquireAsync();
        awaitClaims(3);
        assertThat(claims()).extracting(KeyValue::text).containsOnly("\0permitted 2");
        assertThat(third).isNotDone();
        first.close();
        resultOf(third).close();
        second.close();
        assertThat(other.list(name)).isEmpty();
        assertFails(InvalidArgumentException.class, "cannot be resized", () -> semaphore.resize(3));
        assertFails(InvalidArgumentException.class, "set its permits", tenure.lock(name).ephemeral()::tryAcquire);
    }
}
