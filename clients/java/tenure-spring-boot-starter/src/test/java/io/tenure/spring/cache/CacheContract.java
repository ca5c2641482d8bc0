package io.tenure.spring.cache;

import static java.util.concurrent.CompletableFuture.completedFuture;
import static java.util.concurrent.CompletableFuture.failedFuture;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.stream.IntStream;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;

/** What the Javadoc of Spring's {@link Cache} and {@link CacheManager} promises. Each subclass runs it on one implementation. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
abstract class CacheContract {
    /** Each manager is configured with this name. */
    static final String LISTED = "listed";
    private static final int CALLER_COUNT = 8;

    /** One cache, in two instances of an application. */
    private Cache cache;
    private Cache other;

    /** Returns the manager of instance 0 or 1. */
    abstract CacheManager manager(int instance);

    @BeforeEach
    void chooseCache() {
        String name = UUID.randomUUID().toString();
        cache = manager(0).getCache(name);
        other = manager(1).getCache(name);
    }

    /** Returns the results of callers in both instances that start at the same time. */
    private List<Object> race(Function<Cache, Object> call) throws Exception {
        ExecutorService threads = Executors.newCachedThreadPool();
        CyclicBarrier start = new CyclicBarrier(CALLER_COUNT);
        List<Object> results = new ArrayList<>();
        try {
            for (Future<Object> result : threads.invokeAll(IntStream.range(0, CALLER_COUNT).<Callable<Object>>mapToObj(i -> () -> {
                start.await();
                return call.apply(i % 2 == 0 ? cache : other);
            }).toList())) {
                results.add(result.get());
            }
        } finally {
            threads.shutdown();
        }
        return results;
    }

    /** The contract lets {@code put}, {@code evict} and {@code clear} take effect later. */
    void settle(Runnable assertion) {
        assertion.run();
    }

    private void put(Object key, Object value) {
        cache.put(key, value);
        settle(() -> assertThat(other.get(key)).isNotNull().extracting(Cache.ValueWrapper::get).isEqualTo(value));
    }

    @Test
    void aCacheHasItsNameAndANativeCache() {
        assertThat(manager(0).getCache(LISTED).getName()).isEqualTo(LISTED);
        assertThat(cache.getNativeCache()).isNotNull();
    }

    @Test
    void getCacheNamesHasTheConfiguredAndTheUsedCaches() {
        assertThat(manager(1).getCacheNames()).contains(LISTED, cache.getName());
    }

    @Test
    void getFindsTheLastPut() {
        assertThat(cache.get("a")).isNull();
        put("a", "first");
        put("a", "second");
        assertThat(cache.get("a").get()).isEqualTo("second");
        assertThat(cache.get("b")).isNull();
    }

    @Test
    void putStoresWhateverHappenedAfterAMiss() {
        for (Consumer<Cache> change : List.<Consumer<Cache>>of(
                elsewhere -> elsewhere.evictIfPresent("a"), Cache::invalidate, elsewhere -> elsewhere.putIfAbsent("a", "other"))) {
            cache.evictIfPresent("a");
            assertThat(cache.get("a")).isNull();
            change.accept(other);
            put("a", "own");
        }
    }

    @Test
    void getWithATypeChecksIt() {
        assertThat(cache.get("a", String.class)).isNull();
        put("a", "text");
        assertThat(cache.get("a", CharSequence.class)).isEqualTo("text");
        assertThat(cache.get("a", (Class<Object>) null)).isEqualTo("text");
        assertThatThrownBy(() -> cache.get("a", Long.class)).isInstanceOf(IllegalStateException.class);
    }

    @Test
    void getWithALoaderStoresItsResult() {
        assertThat(cache.get("a", () -> "loaded")).isEqualTo("loaded");
        settle(() -> assertThat(other.get("a", String.class)).isEqualTo("loaded"));
        assertThat(other.get("a", () -> "again")).isEqualTo("loaded");
    }

    @Test
    void getWithALoaderWrapsItsException() {
        for (Exception failure : List.of(new IOException("checked"), new IllegalStateException("unchecked"))) {
            assertThatThrownBy(() -> cache.get("a", () -> {
                throw failure;
            })).isInstanceOfSatisfying(Cache.ValueRetrievalException.class, e -> assertThat(e.getKey()).isEqualTo("a")).hasCause(failure);
            assertThat(cache.get("a")).isNull();
        }
    }

    @Test
    void concurrentCallersLoadOnce() throws Exception {
        AtomicInteger loadCount = new AtomicInteger();
        assertThat(race(own -> own.get("a", loadCount::incrementAndGet))).containsOnly(1);
    }

    @Test
    void retrieveTellsAMissFromAValue() {
        CompletableFuture<?> miss = cache.retrieve("a");
        assertThat(miss == null ? null : miss.join()).isNull();
        put("a", "value");
        assertThat(((Cache.ValueWrapper) cache.retrieve("a").join()).get()).isEqualTo("value");
    }

    @Test
    void retrieveWithALoaderStoresOnlyASuccess() {
        IOException failure = new IOException("broken");
        assertThatThrownBy(cache.retrieve("a", () -> failedFuture(failure))::join).hasCause(failure);
        assertThat(cache.retrieve("a", () -> completedFuture("loaded")).join()).isEqualTo("loaded");
        assertThat(other.retrieve("a", () -> completedFuture("again")).join()).isEqualTo("loaded");
    }

    @Test
    void putIfAbsentKeepsThePresentValue() {
        assertThat(cache.putIfAbsent("a", "first")).isNull();
        assertThat(other.putIfAbsent("a", "second").get()).isEqualTo("first");
        assertThat(cache.get("a", String.class)).isEqualTo("first");
    }

    @Test
    void putIfAbsentHasOneWinner() throws Exception {
        assertThat(race(own -> own.putIfAbsent("a", Thread.currentThread().getName()))).filteredOn(Objects::isNull).hasSize(1);
    }

    @Test
    void evictRemovesOnlyItsKey() {
        put("a", 1);
        put("b", 2);
        cache.evict("a");
        cache.evict("missing");
        settle(() -> assertThat(other.get("a")).isNull());
        assertThat(other.get("b", Integer.class)).isEqualTo(2);
    }

    /** For a present key, the contract allows both results. */
    @Test
    void evictIfPresentTakesEffectAtOnce() {
        assertThat(cache.evictIfPresent("a")).isFalse();
        put("a", 1);
        cache.evictIfPresent("a");
        assertThat(other.get("a")).isNull();
    }

    @Test
    void clearRemovesOnlyItsCache() {
        Cache neighbour = manager(0).getCache(cache.getName() + "2");
        neighbour.putIfAbsent("a", 1);
        put("a", 1);
        cache.clear();
        settle(() -> assertThat(other.get("a")).isNull());
        assertThat(neighbour.get("a")).isNotNull();
    }

    @Test
    void invalidateTakesEffectAtOnce() {
        assertThat(cache.invalidate()).isFalse();
        put("a", 1);
        cache.invalidate();
        assertThat(other.get("a")).isNull();
    }

    @Test
    void nullIsAValue() {
        put("a", null);
        assertThat(cache.get("a", String.class)).isNull();
        assertThat(cache.get("a", () -> "loaded")).isNull();
        assertThat(((Cache.ValueWrapper) cache.retrieve("a").join()).get()).isNull();
        assertThat(cache.retrieve("a", () -> completedFuture("loaded")).join()).isNull();
        assertThat(cache.putIfAbsent("a", "other").get()).isNull();
        assertThat(cache.putIfAbsent("b", null)).isNull();
        assertThat(cache.get("c", () -> (String) null)).isNull();
        assertThat(cache.retrieve("d", () -> completedFuture(null)).join()).isNull();
        settle(() -> List.of("b", "c", "d").forEach(key -> assertThat(other.get(key)).isNotNull()));
    }

    @Test
    void noCallerSeesTheChangesOfAnother() {
        cache.get("a", () -> new ArrayList<>(List.of(1))).clear();
        for (int i = 0; i < 3; i++) {
            List<?> own = cache.get("a", List.class);
            assertThat(own).isEqualTo(List.of(1));
            own.clear();
        }
    }
}
