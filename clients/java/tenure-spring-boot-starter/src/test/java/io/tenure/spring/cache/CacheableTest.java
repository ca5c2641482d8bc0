package io.tenure.spring.cache;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.cache.CodecException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.cache.CacheManager;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** Spring's annotations never return an old value after a change. */
class CacheableTest extends TwoInstances {
    enum Mode {
        PLAIN, SYNC, FUTURE, SYNC_FUTURE, MONO;

        Object get(Instance instance, Object key, Supplier<?> body) {
            return switch (this) {
                case PLAIN -> instance.bean().get(key, body);
                case SYNC -> instance.bean().getOnce(key, body);
                case FUTURE -> instance.bean().retrieve(key, body).join();
                case SYNC_FUTURE -> instance.bean().retrieveOnce(key, body).join();
                case MONO -> instance.bean().publish(key, body).block();
            };
        }
    }

    @ParameterizedTest
    @EnumSource
    void instancesShareValuesAndChanges(Mode mode) {
        mode.get(first, key, () -> null);
        assertThat(mode.get(second, key, () -> "loaded")).isNull();
        for (String value : List.of("a", "b", "c")) {
            first.bean().put(key, () -> value);
            assertThat(mode.get(second, key, () -> "loaded")).isEqualTo(value);
        }
        first.bean().evict(key);
        assertThat(mode.get(second, key, () -> "loaded")).isEqualTo("loaded");
        assertThat(mode.get(first, key, () -> "again")).isEqualTo("loaded");
        second.bean().clear();
        assertThat(mode.get(first, key, () -> "again")).isEqualTo("again");
    }

    @ParameterizedTest
    @EnumSource
    void aSlowLoadIsDiscarded(Mode mode) {
        mode.get(first, key, overtakenBy(() -> second.bean().evict(key)));
        assertThat(first.cache("items").get(key)).isNull();
        mode.get(first, key, overtakenBy(() -> second.bean().clear()));
        assertThat(first.cache("items").get(key)).isNull();
        mode.get(first, key, overtakenBy(() -> second.bean().put(key, () -> "new")));
        assertThat(first.get(key, "loaded")).isEqualTo("new");
    }

    @ParameterizedTest
    @EnumSource
    void aCallAfterAnEvictionDoesNotJoinAnOlderLoad(Mode mode) {
        mode.get(first, key, overtakenBy(() -> {
            second.bean().evict(key);
            assertThat(mode.get(first, key, () -> "new")).isEqualTo("new");
        }));
        assertThat(second.get(key, "loaded")).isEqualTo("new");
    }

    @ParameterizedTest
    @EnumSource
    void aFailedLoadAffectsNoLaterCall(Mode mode) {
        assertThatThrownBy(() -> mode.get(first, key, () -> Integer.valueOf("broken"))).hasMessageContaining("broken");
        assertThat(mode.get(second, key, () -> "loaded")).isEqualTo("loaded");
        second.bean().evict(key);
        first.bean().put(key, () -> "new");
        assertThat(second.get(key, "loaded")).isEqualTo("new");
    }

    @ParameterizedTest
    @EnumSource(names = {"SYNC", "SYNC_FUTURE"})
    void syncLoadsOnceInTheCluster(Mode mode) {
        AtomicInteger loadCount = new AtomicInteger();
        var calls = IntStream.range(0, 40).mapToObj(i -> CompletableFuture.supplyAsync(
                () -> mode.get(i % 2 == 0 ? first : second, key, loadCount::incrementAndGet), threads)).toList();
        assertThat(calls.stream().map(CompletableFuture::join)).containsOnly(1);
    }

    @Test
    void aNestedSyncCallDoesNotWaitForItsCaller() {
        assertThat(first.bean().getOnce(key, () -> first.bean().getOnce(key, () -> 1))).isEqualTo(1);
    }

    @Test
    void anEvictionBeforeTheMethodAlsoCoversLoadsDuringIt() {
        Supplier<Object> load = () -> second.get(key, "old");
        for (Runnable change : List.<Runnable>of(
                () -> first.bean().evictBefore(key, load),
                () -> first.bean().clearBefore(load),
                () -> first.bean().evictBefore(key, () -> Mono.fromSupplier(load)).block(),
                () -> first.bean().evictBefore(key, () -> CompletableFuture.supplyAsync(load, threads)).join(),
                () -> assertThatThrownBy(() -> first.bean().evictBefore(key, () -> (Long) load.get())).hasMessageContaining("Long"))) {
            change.run();
            assertThat(second.cache("items").get(key)).isNull();
        }
    }

    @Test
    void theSecondEvictionRunsIfTheCallerGivesUpOnAFuture() {
        CompletableFuture<Object> work = new CompletableFuture<>();
        first.bean().evictBefore(key, () -> work).cancel(false);
        second.get(key, "old");
        work.complete("written");
        assertThat(second.cache("items").get(key)).isNull();
    }

    @Test
    void theSecondEvictionRunsIfTheCallerCancelsAPublisher() {
        Mono<Object> load = Mono.fromSupplier(() -> second.get(key, "old"));
        first.bean().evictBefore(key, () -> Flux.concat(load, Mono.never())).blockFirst();
        assertThat(second.cache("items").get(key)).isNull();
        first.bean().evictBefore(key, () -> load.then(Mono.never())).subscribe().dispose();
        assertThat(second.cache("items").get(key)).isNull();
    }

    @Test
    void theLeasesOfClearedEntriesCountTowardsTheLimit() {
        try (Instance small = start(server, "tenure.cache.namespace=small", "tenure.cache.max-entries=1")) {
            List<Long> leases = new ArrayList<>();
            for (String item : List.of("a", "a", "b")) {
                small.bean().clear();
                small.get(item, 1);
                leases.add(small.client().list("/spring-caches/small/values/").get(0).leaseId());
            }
            List<String> ids = leases.stream().map(Long::toHexString).toList();
            eventually(() -> assertThat(server.run("lease", "list")).doesNotContain(ids.subList(0, 2)).contains(ids.get(2)));
        }
    }

    @Test
    void overlappingPutsEvict() {
        first.bean().put(key, overtakenBy(() -> second.bean().put(key, () -> "new")));
        assertThat(second.get(key, "loaded")).isEqualTo("loaded");
    }

    @Test
    void aDirectPutDiscardsARunningLoad() {
        first.bean().get(key, overtakenBy(() -> second.cache("items").put(key, "new")));
        assertThat(first.get(key, "loaded")).isEqualTo("new");
        chooseKey();
        first.bean().getOnce(key, overtakenBy(() -> assertThat(second.cache("items").putIfAbsent(key, "new")).isNull()));
        assertThat(first.get(key, "loaded")).isEqualTo("new");
    }

    @Test
    void aNewInstanceKnowsAllCaches() {
        try (Instance old = start(server, "tenure.cache.namespace=names");
                Instance fresh = start(server, "tenure.cache.namespace=names", "spring.cache.cache-names=x,y")) {
            List.of("a", "a/b", "a-b", "a0", "茶 1").forEach(name -> List.of(1, 2).forEach(item -> old.cache(name).put(item, item)));
            assertThat(fresh.context().getBean(CacheManager.class).getCacheNames())
                    .containsExactlyInAnyOrder("a", "a/b", "a-b", "a0", "茶 1", "items", "x", "y");
        }
    }

    @ParameterizedTest
    @EnumSource
    void anUnsupportedKeyIsNeverCached(Mode mode) {
        Object unsupported = new Object();
        assertThat(mode.get(first, unsupported, () -> "a")).isEqualTo("a");
        assertThat(mode.get(first, unsupported, () -> "b")).isEqualTo("b");
    }

    @Test
    void aChangeWithAnUnsupportedKeyClearsTheCache() {
        Object unsupported = new Object();
        for (Runnable change : List.<Runnable>of(() -> first.bean().evict(unsupported), () -> first.bean().put(unsupported, () -> 1),
                () -> first.bean().evictBefore(unsupported, () -> 1), () -> first.cache("items").put(unsupported, 1))) {
            second.get(key, "old");
            change.run();
            assertThat(second.cache("items").get(key)).isNull();
        }
    }

    @Test
    void putIfAbsentFailsIfItCannotStore() {
        assertThatThrownBy(() -> first.cache("items").putIfAbsent(key, new Thread())).isInstanceOf(CodecException.class);
        assertThatThrownBy(() -> first.cache("items").putIfAbsent(new Object(), 1)).isInstanceOf(CodecException.class);
    }

    @ParameterizedTest
    @EnumSource(names = {"SYNC", "SYNC_FUTURE"})
    void syncCallersDoNotTakeTurnsForAnUnsupportedValue(Mode mode) {
        int callerCount = 6;
        AtomicInteger loadCount = new AtomicInteger();
        var calls = IntStream.range(0, callerCount).mapToObj(i -> CompletableFuture.supplyAsync(
                () -> mode.get(i % 2 == 0 ? first : second, key, () -> {
                    if (loadCount.incrementAndGet() > 1) {
                        eventually(() -> assertThat(loadCount).hasValue(callerCount));
                    }
                    return Thread.currentThread();
                }), threads)).toList();
        calls.forEach(CompletableFuture::join);
        mode.get(first, key, () -> "supported");
        assertThat(second.get(key, "loaded")).isEqualTo("supported");
    }

    @Test
    void anotherReturnTypeOrDamageIsAMiss() {
        first.get(key, List.of("text"));
        assertThat(second.bean().find(key, List.of(1L))).contains(List.of(1L));
        assertThat(first.bean().find(key, null)).contains(List.of(1L));
        first.client().put("/spring-caches/shop/values/items/String'" + key + "'", "damaged");
        assertThat(first.bean().find(key, null)).isEmpty();
        assertThat(second.bean().find(key, List.of(2L))).isEmpty();
    }

    @Test
    void aPutOfAnUnsupportedValueEvicts() {
        first.get(key, "old");
        first.bean().put(key, Thread::currentThread);
        assertThat(second.get(key, "loaded")).isEqualTo("loaded");
    }

    @ParameterizedTest
    @EnumSource
    void changesOfTheLoadingCallerAreNotCached(Mode mode) {
        ((List<?>) mode.get(first, key, () -> new ArrayList<>(List.of("a")))).clear();
        ((List<?>) mode.get(first, key, () -> "loaded")).clear();
        assertThat(mode.get(first, key, () -> "loaded")).isEqualTo(List.of("a"));
    }

    @Test
    void changesOfASubscriberAreNotCached() {
        first.bean().stream(key, () -> new ArrayList<>(List.of("a"))).doOnNext(element -> ((List<?>) element).clear()).blockLast();
        eventually(() -> assertThat(second.cache("items").get(key, Object.class)).isEqualTo(List.of(List.of("a"))));
    }

    @Test
    void hitsShareOnlyImmutableValuesUnlessCopiesAreOff() {
        first.get(key, new ArrayList<>(List.of("a")));
        first.get(key + 2, List.of("a"));
        eventually(() -> assertThat(first.get(key + 2, null)).isSameAs(first.get(key + 2, null)));
        assertThat(first.get(key, null)).isEqualTo(List.of("a")).isNotSameAs(first.get(key, null));
        try (Instance sharing = start(server, "tenure.cache.caches.items.copy-values=false")) {
            eventually(() -> assertThat(sharing.get(key, null)).isSameAs(sharing.get(key, null)));
            sharing.transaction().executeWithoutResult(status -> ((List<?>) sharing.get(key, null)).clear());
            assertThat(sharing.get(key, null)).isEqualTo(List.of("a"));
        }
    }

    @Test
    void namespacesAndCachesHaveTheirOwnEntriesAndLimits() {
        first.get(key, "shop");
        try (Instance wiki = start(server,
                "tenure.cache.namespace=wiki", "tenure.cache.caches.shortLived.ttl=500ms", "tenure.cache.caches.few.max-entries=3")) {
            assertThat(wiki.get(key, "wiki")).isEqualTo("wiki");
            wiki.cache("shortLived").put(key, 1);
            eventually(() -> assertThat(wiki.cache("shortLived").get(key)).isNull());
            IntStream.range(0, 10).forEach(i -> wiki.cache("few").put(i, i));
            eventually(() -> assertThat(wiki.client().list("/spring-caches/wiki/values/few/")).hasSize(3));
            wiki.cache("few/nested").put(key, 1);
            wiki.cache("few").clear();
            assertThat(wiki.cache("few/nested").get(key, Integer.class)).isEqualTo(1);
        }
    }

    @Test
    void wrongSettingsFailTheStart() {
        assertThatThrownBy(() -> start(server, "tenure.cache.namespace=")).hasMessageContaining("1 to 64");
        assertThatThrownBy(() -> start(server, "tenure.cache.ttl=0")).hasMessageContaining("tenure.cache: the TTL");
        assertThatThrownBy(() -> start(server, "tenure.cache.caches.a.max-entries=0")).hasMessageContaining("caches.a: the limits");
    }
}
