package io.tenure;

import static io.tenure.support.Waiting.TIMEOUT;
import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.resultOf;
import static java.time.Duration.ofMillis;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.cache.Cache;
import io.tenure.config.ConfigReader;
import io.tenure.support.Auth;
import io.tenure.support.Jvm;
import io.tenure.support.Proxy;
import io.tenure.testing.TenureServer;
import java.util.Arrays;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.Test;

/** Servers that have lost their data, invalid tokens, rate limits, and large values. */
class DisruptionTest extends ServerFixture {
    @Test
    void aWatchFailsIfTheServerHasLostItsRevision() {
        other.put(name, "old");
        Watch watch = tenure.watch(name, event -> {});
        try (TenureServer empty = TenureServer.start()) {
            proxy.redirect(empty.endpoint());
            assertFails(CompactedException.class, "read the keys again", () -> resultOf(watch.ended()));
        }
    }

    @Test
    void anObserverFollowsAServerWithOtherDataAndAHigherRevision() throws Exception {
        other.election(name).campaign("old");
        long revision = other.put("padding", "");
        AtomicReference<String> seen = new AtomicReference<>("");
        tenure.election(name).observe(leader -> seen.set(leader == null ? "" : leader.value()));
        try (TenureServer empty = TenureServer.start(); Tenure direct = settings().endpoints(empty.endpoint()).build()) {
            direct.election(name).campaign("new");
            for (long i = 0; i < revision; i++) {
                direct.put("padding", "");
            }
            proxy.redirect(empty.endpoint());
            eventually(() -> assertThat(seen).hasValue("new"));
        }
    }

    @Test
    void copiesNoticeOtherValuesWithTheSameRevisions() {
        try (TenureServer first = TenureServer.start(); TenureServer second = TenureServer.start()) {
            for (TenureServer each : Arrays.asList(first, second)) {
                each.run("put", "/config/shop", "{\"server\": \"" + each.endpoint() + "\"}");
                each.run("put", "/config/newest", "{}");
            }
            proxy.redirect(first.endpoint());
            Tenure client = client(settings());
            Cache cache = client.cache("/config/", ofMillis(100));
            ConfigReader reader = client.config("shop").follow();
            proxy.redirect(second.endpoint());
            eventually(() -> assertThat(cache.get("/config/shop").text()).contains(second.endpoint()));
            eventually(() -> assertThat(reader.latest().get("server")).isEqualTo(second.endpoint()));
        }
    }

    @Test
    void anInvalidTokenCausesNoFailover() {
        try (TenureServer secured = TenureServer.start(); Proxy second = Proxy.to(secured.endpoint())) {
            Auth.enable(secured, name);
            proxy.redirect(secured.endpoint());
            try (Tenure user = Auth.user(secured).endpoints(proxy.endpoint(), second.endpoint()).build()) {
                // On a busy machine, a slow answer can also cause a failover.
                eventually(() -> {
                    proxy.restore();
                    second.restore();
                    (proxy.endpoint().endsWith(user.ping()) ? proxy : second).delay(ofMillis(30));
                    long before = user.metric(Metric.FAILOVERS);
                    Auth.runAsRoot(secured, "user", "delete", Auth.USER);
                    Auth.runAsRoot(secured, "user", "add", Auth.USER + ":" + Auth.PASSWORD, "--role", Auth.USER);
                    user.get(name);
                    assertThat(user.metric(Metric.FAILOVERS)).isEqualTo(before);
                });
            }
        }
    }

    @Test
    void theErrorOfARateLimitNamesItsFlag() {
        try (TenureServer limited = TenureServer.start("--max-client-request-rate=1");
                Tenure client = settings().endpoints(limited.endpoint()).requestTimeout(ofMillis(300)).build()) {
            eventually(() -> assertFails(UnavailableException.class, "--max-client-request-rate", () -> client.get(name)));
        }
    }

    @Test
    void largeWritesTakeTurns() throws Exception {
        tenure.put(name, "connected");
        tenure.ping();
        proxy.silenceResponses();
        CompletableFuture<?>[] puts = new CompletableFuture<?>[5];
        Arrays.setAll(puts, i -> tenure.putAsync(name + "/" + i, new byte[100_000]));
        eventually(() -> assertThat(claims()).isNotEmpty());
        other.put(name, "a round trip later");
        assertThat(claims()).hasSizeLessThanOrEqualTo(2);
        proxy.restore();
        resultOf(CompletableFuture.allOf(puts));
    }

    @Test
    void largeValuesAreListedWithLittleBufferMemory() throws Exception {
        for (int i = 100; i < 270; i++) {
            other.put(name + i, new byte[i < 210 ? 1 : 1 << 20]);
        }
        ProcessBuilder command = Jvm.command(Lister.class, server.endpoint(), name);
        command.command().add(1, "-XX:MaxDirectMemorySize=40m");
        assertThat(Jvm.run(command)).contains("170 keys").doesNotContain("OutOfMemoryError");
    }

    /** Takes the endpoint and the prefix. */
    static final class Lister {
        private Lister() {}

        public static void main(String[] arguments) {
            try (Tenure client = Tenure.builder().endpoints(arguments[0]).requestTimeout(TIMEOUT).build()) {
                System.out.println(client.list(arguments[1]).size() + " keys");
            }
        }
    }
}
