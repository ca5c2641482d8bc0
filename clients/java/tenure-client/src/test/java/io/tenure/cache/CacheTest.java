package io.tenure.cache;

import static io.tenure.support.Refusals.assertInvalid;
import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.resultOf;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.ClosedException;
import io.tenure.KeyValue;
import io.tenure.Tenure;
import io.tenure.Txn;
import io.tenure.TxnResult;
import io.tenure.UnavailableException;
import io.tenure.support.Proxy;
import io.tenure.support.SharedServer;
import io.tenure.testing.TenureServer;
import java.time.Duration;
import java.util.Arrays;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/** Caches with a maximum age, of whole prefixes and of single keys. */
class CacheTest extends SharedServer {
    private static final Duration HOUR = Duration.ofHours(1);

    @Test
    void followsChangesUntilItIsClosed() {
        other.put("follow/a", "1");
        Cache cache = tenure.cache("follow/", HOUR);
        assertThat(cache.getAsync("follow/a")).isCompletedWithValueMatching(kv -> kv.text().equals("1"));
        other.txn().delete("follow/a").put("follow/é", "2").put("follow/b/1", "3").put("follow/mark", "\0filling").commit();
        eventually(() -> assertThat(cache.get("follow/a")).isNull());
        assertThat(cache.list()).extracting(KeyValue::key).containsExactly("follow/b/1", "follow/é");
        assertThat(cache.list("follow/b/")).hasSize(1);
        assertThat(cache.get("follow/mark")).isNull();
        cache.close();
        cache.close();
        assertThatThrownBy(cache::list).isInstanceOf(ClosedException.class);
    }

    @Test
    void seesEachWriteWithAnAgeOfZero() {
        CacheOptions zero = CacheOptions.maxAge(Duration.ZERO);
        try (Cache whole = tenure.cache("", zero); Cache single = tenure.cache("zero/", zero.limit(1))) {
            for (int i = 0; i < 10; i++) {
                long revision = other.put("zero/a", "");
                other.put("elsewhere", "");
                assertThat(single.get("zero/a").modRevision()).isEqualTo(revision);
                assertThat(whole.list()).extracting(KeyValue::modRevision).contains(revision);
            }
        }
    }

    @Test
    void neverListsHalfATransaction() throws Exception {
        try (Cache cache = tenure.cache("atomic/", HOUR)) {
            for (int round = 0; round < 20; round++) {
                Txn txn = other.txn();
                IntStream.range(0, 100).forEach(i -> txn.put("atomic/" + i, ""));
                CompletableFuture<TxnResult> written = txn.commitAsync();
                for (int i = 0; i < 200; i++) {
                    assertThat(cache.list().stream().map(KeyValue::modRevision).distinct().count()).isLessThan(2);
                }
                resultOf(written);
            }
        }
    }

    @Test
    void answersDuringAnOutageOnlyWithinItsAgeAndRecoversAfterACompaction() {
        other.put("outage/a", "old");
        try (Proxy proxy = Proxy.to(server.endpoint()); Tenure client = Tenure.builder().endpoints(proxy.endpoint()).build()) {
            Cache whole = client.cache("outage/", HOUR);
            Cache single = client.cache("outage/", CacheOptions.maxAge(HOUR).limit(5));
            Cache brief = client.cache("outage/", Duration.ofMillis(500));
            single.get("outage/a");
            proxy.down();
            other.put("outage/a", "new");
            server.run("compact", Long.toString(other.put("elsewhere", "")));
            eventually(() -> assertThat(brief.age()).isGreaterThan(Duration.ofMillis(500)));
            assertThatThrownBy(brief::list).isInstanceOf(UnavailableException.class);
            assertThat(whole.get("outage/a").text()).isEqualTo("old");
            assertThat(single.get("outage/a").text()).isEqualTo("old");
            proxy.restore();
            for (Cache cache : Arrays.asList(whole, single, brief)) {
                eventually(() -> assertThat(cache.get("outage/a").text()).isEqualTo("new"));
            }
        }
    }

    @Test
    void noticesAServerWithOtherDataAtTheSameRevision() {
        try (TenureServer first = TenureServer.start(); TenureServer second = TenureServer.start();
                Proxy toFirst = Proxy.to(first.endpoint()); Proxy toSecond = Proxy.to(second.endpoint())) {
            first.run("put", "data/a", "first");
            second.run("put", "data/a", "second");
            toSecond.down();
            try (Tenure client = Tenure.builder().endpoints(toFirst.endpoint(), toSecond.endpoint()).build()) {
                Cache cache = client.cache("data/", HOUR);
                assertThat(cache.get("data/a").text()).isEqualTo("first");
                toFirst.down();
                toSecond.restore();
                eventually(() -> assertThat(cache.get("data/a").text()).isEqualTo("second"));
            }
        }
    }

    @Test
    void comparesAllKeysOfASmallCopyIfTheHistoryIdIsTheSame() {
        try (TenureServer first = TenureServer.start(); TenureServer second = TenureServer.start();
                Proxy proxy = Proxy.to(first.endpoint()); Tenure client = Tenure.builder().endpoints(proxy.endpoint()).build()) {
            first.run("put", "data/a", "first");
            second.run("put", "data/a", "second");
            first.run("put", "data/newest", "same");
            second.run("put", "data/newest", "same");
            // A server on an old copy of its directory has the same ID. This matches the field with its tag and length.
            proxy.filterResponses((connection, data) -> data.replaceAll("(B\\x10)[0-9a-f]{16}", "$1aaaaaaaaaaaaaaaa"));
            Cache cache = client.cache("data/", HOUR);
            assertThat(cache.get("data/a").text()).isEqualTo("first");
            proxy.redirect(second.endpoint());
            proxy.cut();
            eventually(() -> assertThat(cache.get("data/a").text()).isEqualTo("second"));
        }
    }

    @Test
    void keepsTheKeysThatAreUsedWithinItsLimits() {
        IntStream.range(0, 10).forEach(i -> other.put("limit/" + i, new byte[400]));
        other.put("limit/large", new byte[2000]);
        try (Cache cache = tenure.cache("limit/", CacheOptions.maxAge(HOUR).limit(5, 1000))) {
            cache.get("limit/0");
            for (int i = 0; i < 20; i++) {
                assertThat(cache.getAsync("limit/0")).isCompleted();
                assertThat(cache.get("limit/missing" + i)).isNull();
            }
            assertThat(cache.cachedCount()).isEqualTo(5);
            IntStream.range(1, 10).forEach(i -> cache.get("limit/" + i));
            assertThat(cache.get("limit/large").value()).hasSize(2000);
            assertThat(cache.cachedCount()).isEqualTo(2);
            assertThat(cache.list()).hasSize(11);
        }
    }

    @Test
    void refusesWrongArguments() {
        try (Cache cache = tenure.cache("wrong/", HOUR)) {
            assertInvalid(() -> cache.get("other"), "begin with \"wrong/\"");
            assertInvalid(() -> cache.list(""), "begin with");
            assertInvalid(() -> cache.get(null), "null");
            assertInvalid(() -> cache.getOrFill("wrong/a", Duration.ZERO, () -> new byte[0]), "100 ms");
            assertInvalid(() -> cache.getOrFill("wrong/a", HOUR, () -> null), "result of the loader");
            assertInvalid(() -> cache.getOrFill("wrong/a", HOUR, () -> "\0filling".getBytes(UTF_8)), "reserved");
            Supplier<byte[]> nested = () -> cache.getOrFillAsync("wrong/a", HOUR, () -> new byte[0], Runnable::run).join();
            assertInvalid(() -> cache.getOrFill("wrong/a", HOUR, nested), "would wait forever");
        }
        assertInvalid(() -> tenure.cache("wrong/", HOUR.negated()), "negative");
        assertInvalid(() -> tenure.strictCache(""), "not empty");
        assertInvalid(() -> tenure.strictCache("wrong/"), "allowCaches");
        assertInvalid(() -> tenure.allowCaches(""), "prefix");
        assertInvalid(() -> CacheOptions.strict(HOUR), "4 s");
        assertInvalid(() -> CacheOptions.strict().limit(0), "positive");
        assertInvalid(() -> tenure.map("", Codec.text()), "empty");
        assertInvalid(() -> tenure.map("wrong/", null), "codec");
        assertInvalid(() -> tenure.map("wrong/", Codec.text()).put("a", null), "value");
        assertInvalid(() -> tenure.map("wrong/", Codec.text()).put("a", "", Duration.ZERO), "100 ms");
    }
}
