package io.tenure.cache;

import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.nextOf;
import static io.tenure.support.Waiting.resultOf;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.ClosedException;
import io.tenure.support.Background;
import io.tenure.support.SharedServer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import org.junit.jupiter.api.Test;

/** Values that one caller in the cluster computes. */
class FillTest extends SharedServer {
    private static final Duration HOUR = Duration.ofHours(1);

    @Test
    void oneOfManyCallersComputesTheValue() throws Exception {
        AtomicInteger runs = new AtomicInteger();
        try (Cache first = tenure.cache("once/", HOUR); Cache second = other.cache("once/", CacheOptions.maxAge(HOUR).limit(5))) {
            Supplier<byte[]> loader = () -> new byte[] {(byte) runs.incrementAndGet()};
            List<CompletableFuture<byte[]>> calls = new ArrayList<>();
            for (int i = 0; i < 2000; i++) {
                calls.add((i % 2 == 0 ? first : second).getOrFillAsync("once/a", HOUR, loader, Runnable::run));
            }
            for (CompletableFuture<byte[]> call : calls) {
                assertThat(resultOf(call)).containsExactly(1);
            }
            assertThat(runs).hasValue(1);
            assertThat(tenure.map("once/", Codec.bytes()).remaining("a")).isBetween(HOUR.dividedBy(2), HOUR);
        }
    }

    @Test
    void aDeletionDiscardsWhatTheCallingThreadIsComputing() throws Exception {
        List<Thread> runs = new ArrayList<>();
        try (Cache cache = tenure.cache("again/", HOUR)) {
            assertThat(cache.getOrFill("again/a", HOUR, () -> {
                assertThat(other.get("again/a").text()).isEqualTo("\0filling");
                other.delete("again/a");
                runs.add(Thread.currentThread());
                return new byte[] {(byte) runs.size()};
            })).containsExactly(1);
            assertThat(other.get("again/a")).isNull();
            assertThat(cache.getOrFill("again/a", HOUR, () -> {
                other.put("again/a", "newer");
                return new byte[0];
            })).asString(UTF_8).isEqualTo("newer");
            assertThat(runs).containsOnly(Thread.currentThread());
        }
    }

    @Test
    void anotherCallerTakesOverAfterAnErrorOrACancellation() throws Exception {
        try (Cache cache = tenure.cache("over/", HOUR)) {
            RuntimeException error = new IllegalStateException();
            assertThatThrownBy(() -> cache.getOrFill("over/a", HOUR, () -> {
                throw error;
            })).isSameAs(error);
            BlockingQueue<Runnable> neverRun = new LinkedBlockingQueue<>();
            CompletableFuture<byte[]> hung = cache.getOrFillAsync("over/a", HOUR, () -> new byte[1], neverRun::add);
            nextOf(neverRun);
            CompletableFuture<byte[]> next = cache.getOrFillAsync("over/a", HOUR, () -> new byte[2], Runnable::run);
            hung.cancel(false);
            assertThat(resultOf(next)).hasSize(2);
        }
    }

    @Test
    void aMarkThatWouldNeverExpireIsReplaced() throws InterruptedException {
        other.put("stray/a", "\0filling");
        try (Cache cache = tenure.cache("stray/", HOUR)) {
            assertThat(cache.getOrFill("stray/a", HOUR, () -> new byte[1])).hasSize(1);
        }
    }

    @Test
    void anInterruptOrClosingTheCacheEndsTheWait() {
        other.put("wait/a", "\0filling", HOUR);
        Cache cache = tenure.cache("wait/", HOUR);
        CompletableFuture<byte[]> first = cache.getOrFillAsync("wait/a", HOUR, () -> new byte[1], Runnable::run);
        Background<byte[]> second = Background.start(() -> cache.getOrFill("wait/a", HOUR, () -> new byte[1]));
        eventually(() -> assertThat(second.thread.getState()).isEqualTo(Thread.State.WAITING));
        second.thread.interrupt();
        assertThatThrownBy(second::join).isInstanceOf(InterruptedException.class);
        cache.close();
        assertThatThrownBy(() -> resultOf(first)).isInstanceOf(ClosedException.class);
    }
}
