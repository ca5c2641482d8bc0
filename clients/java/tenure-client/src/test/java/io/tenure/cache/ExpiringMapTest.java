package io.tenure.cache;

import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.nextOf;
import static io.tenure.support.Waiting.resultOf;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.HeldLock;
import io.tenure.InvalidArgumentException;
import io.tenure.LeaseFilter;
import io.tenure.LeaseSpec;
import io.tenure.PermissionException;
import io.tenure.Tenure;
import io.tenure.Watch;
import io.tenure.support.Auth;
import io.tenure.support.Background;
import io.tenure.support.SharedServer;
import io.tenure.testing.TenureServer;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collections;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/** Maps, the leases of their entries, and their caches. */
class ExpiringMapTest extends SharedServer {
    private static final Duration HOUR = Duration.ofHours(1);

    @Test
    void writesOnlyIfTheConditionHolds() {
        ExpiringMap<String> map = tenure.map("wäre/", Codec.text());
        assertThat(map.replace("a", "1")).isFalse();
        assertThat(map.expire("a", HOUR)).isFalse();
        assertThat(map.touch("a")).isFalse();
        assertThat(map.remove("a")).isFalse();
        assertThat(map.remove("a", "")).isFalse();
        assertThat(map.remaining("a")).isNull();
        assertThat(map.putIfAbsent("a", "1", HOUR)).isTrue();
        assertThat(map.putIfAbsent("a", "2", HOUR)).isFalse();
        assertThat(map.replace("a", "2", "3")).isFalse();
        assertThat(map.replace("a", "1", "3")).isTrue();
        assertThat(map.replace("a", "4")).isTrue();
        assertThat(map.remaining("a")).isBetween(HOUR.dividedBy(2), HOUR);
        assertThat(map.remove("a", "3")).isFalse();
        assertThat(map.entries()).isEqualTo(Collections.singletonMap("a", "4"));
        assertThat(map.size()).isEqualTo(1);
        assertThat(map.remove("a", "4")).isTrue();
        assertThat(map.containsKey("a")).isFalse();
    }

    @Test
    void theKeysOfALockAreNoEntries() throws Exception {
        ExpiringMap<String> map = tenure.map("orders/", Codec.text());
        BlockingQueue<String> changes = new LinkedBlockingQueue<>();
        map.put("17", "open", HOUR);
        try (Watch watch = map.watch((key, value) -> changes.add(key + "=" + value));
                CachedMap<String> cached = map.cached(CacheOptions.maxAge(HOUR))) {
            other.lock("orders/18").acquire();
            server.run("lock", "break", "orders/18", "--reason", "it hangs");
            try (HeldLock held = other.lock("orders/17").acquire()) {
                String claim = other.list(held.name() + "/").get(0).key().substring("orders/".length());
                assertThat(map.entries()).containsOnlyKeys("17");
                assertThat(map.size()).isOne();
                assertThat(map.get(claim)).isNull();
                map.put("17", "paid");
                assertThat(cached.get("17")).isEqualTo("paid");
                assertThat(cached.containsKey(claim)).isFalse();
                assertThat(cached.cache().list("orders/")).hasSize(1);
            }
            map.remove("17");
            assertThat(nextOf(changes)).isEqualTo("17=paid");
            assertThat(nextOf(changes)).isEqualTo("17=null");
            assertThat(watch.ended()).isNotDone();
        }
    }

    @Test
    void aLargeMapCountsEachEntryOnce() throws Exception {
        ExpiringMap<String> map = tenure.map("counted/", Codec.text());
        CompletableFuture.allOf(IntStream.range(0, 2100).mapToObj(i -> map.putAsync("key" + i, "", ExpiringMap.NO_EXPIRY))
                .toArray(CompletableFuture<?>[]::new)).join();
        try (HeldLock held = other.lock("counted/key2").acquire()) {
            assertThat(map.size()).isEqualTo(2100);
            held.check();
        }
    }

    @Test
    void listenersSeeWritesAndExpiriesAndSkipBadValues() throws Exception {
        ExpiringMap<String> map = tenure.map("expiry/", Codec.text());
        BlockingQueue<String> changes = new LinkedBlockingQueue<>();
        Watch watch = map.watch((key, value) -> changes.add(key + "=" + value));
        other.put("expiry/bad", new byte[] {-1});
        assertThatThrownBy(() -> map.get("bad")).isInstanceOf(CodecException.class).hasMessageContaining("\"expiry/bad\"");
        map.put("a", "1");
        assertThat(map.remaining("a")).isEqualTo(ExpiringMap.NO_EXPIRY);
        assertThat(map.expire("a", Duration.ofSeconds(1))).isTrue();
        assertThat(Arrays.asList(nextOf(changes), nextOf(changes), nextOf(changes))).containsExactly("a=1", "a=1", "a=null");
        assertThat(map.get("a")).isNull();
        watch.close();
    }

    @Test
    void aTouchRestartsTheTtl() {
        ExpiringMap<String> map = tenure.map("touch/", Codec.text());
        map.put("a", "1", HOUR);
        eventually(() -> assertThat(map.remaining("a")).isLessThan(HOUR.minusMillis(500)));
        eventually(() -> {
            assertThat(map.touch("a")).isTrue();
            assertThat(map.remaining("a")).isGreaterThan(HOUR.minusMillis(500));
        });
    }

    @Test
    void entriesOutliveTheClientAndNoOtherLeaseDoes() throws Exception {
        try (Tenure client = Tenure.builder().endpoints(server.endpoint()).holder("tidy").build()) {
            ExpiringMap<String> map = client.map("tidy/", Codec.text());
            resultOf(CompletableFuture.allOf(
                    IntStream.range(0, 100).mapToObj(i -> map.putAsync("k" + i % 4, "", HOUR)).toArray(CompletableFuture<?>[]::new)));
            map.putIfAbsent("k0", "", HOUR);
            map.expire("k0", HOUR);
            map.expire("k1", ExpiringMap.NO_EXPIRY);
            map.put("k2", "");
            other.map("tidy/", Codec.text()).remove("k3");
            assertThatThrownBy(() -> map.put("large", new String(new char[3 << 20]), HOUR)).isInstanceOf(InvalidArgumentException.class);
        }
        eventually(() -> assertThat(other.leases(LeaseFilter.live().holder("tidy"))).hasSize(1));
        assertThat(other.leases(LeaseFilter.ended().holder("tidy"))).isEmpty();
        assertThat(other.map("tidy/", Codec.text()).entries()).containsOnlyKeys("k0", "k1", "k2");
    }

    @Test
    void neverRevokesALeaseThatItHasNotGranted() {
        other.grantDetached(LeaseSpec.ttl(HOUR).key("foreign/a", "").key("foreign/b", ""));
        try (Tenure client = server.client()) {
            client.map("foreign/", Codec.text()).remove("a");
        }
        assertThat(other.get("foreign/b")).isNotNull();
    }

    @Test
    void aClientReadsItsOwnWrites() {
        ExpiringMap<Integer> map = tenure.map("own/", Codec.json(Integer.class));
        try (CachedMap<Integer> single = map.cached(10, HOUR); CachedMap<Integer> whole = map.cached(CacheOptions.maxAge(HOUR))) {
            for (int i = 0; i < 60; i++) {
                CachedMap<Integer> reader = i % 2 == 0 ? single : whole;
                map.put("a", i, HOUR);
                assertThat(reader.get("a")).isEqualTo(i);
                single.remove("a");
                assertThat(reader.get("a")).isNull();
            }
        }
    }

    @Test
    void codecsRunWithTheClassLoaderOfTheCaller() throws Exception {
        BlockingQueue<ClassLoader> seen = new LinkedBlockingQueue<>();
        ExpiringMap<byte[]> map = tenure.map("loader/", Codec.of(value -> value, bytes -> {
            seen.add(Thread.currentThread().getContextClassLoader());
            return bytes;
        }));
        ClassLoader loader = new ClassLoader(getClass().getClassLoader()) {};
        Watch watch = Background.start(() -> {
            Thread.currentThread().setContextClassLoader(loader);
            Watch started = map.watch((key, value) -> {});
            map.put("a", new byte[0]);
            map.get("a");
            resultOf(map.getAsync("a"));
            map.entries();
            return started;
        }).join();
        eventually(() -> assertThat(seen).hasSize(4).containsOnly(loader));
        watch.close();
    }

    @Test
    void aUserNeedsPermissionOnlyForThePrefix() throws Exception {
        try (TenureServer secured = TenureServer.start()) {
            Auth.enable(secured, "app/");
            try (Tenure user = Auth.user(secured).build(); Tenure root = Auth.root(secured).build()) {
                user.allowCaches("app/");
                root.map("app/", Codec.text()).put("a", "0", HOUR);
                try (CachedMap<String> map = user.map("app/", Codec.text()).strictlyCached(10)) {
                    assertThat(map.touch("a")).isTrue();
                    assertThat(map.remaining("a")).isBetween(HOUR.dividedBy(2), HOUR);
                    map.put("a", "1", HOUR);
                    assertThat(map.get("a")).isEqualTo("1");
                    assertThat(map.cache().getOrFill("app/b", HOUR, () -> new byte[1])).hasSize(1);
                }
                assertThatThrownBy(() -> user.map("secret/", Codec.text()).put("a", "", HOUR)).isInstanceOf(PermissionException.class);
                assertThatThrownBy(() -> user.map("secret/", Codec.text()).cached(1, HOUR)).isInstanceOf(PermissionException.class);
                eventually(() -> assertThat(root.leases(LeaseFilter.live())).hasSize(2));
            }
        }
    }
}
