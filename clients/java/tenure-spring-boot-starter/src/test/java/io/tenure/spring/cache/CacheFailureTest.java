package io.tenure.spring.cache;

import static io.tenure.spring.cache.TwoInstances.eventually;
import static io.tenure.spring.cache.TwoInstances.start;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.StoreFullException;
import io.tenure.TenureException;
import io.tenure.spring.cache.TwoInstances.Instance;
import io.tenure.testing.TenureServer;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.cache.CacheManager;

/** The caches during an outage, in a full store, after a restore, and with a limited user. */
class CacheFailureTest {
    private static final String PREFIX = "/spring-caches/shop/";

    private static void awaitCached(Instance instance, String key, String value) {
        eventually(() -> {
            instance.get(key, value);
            assertThat(instance.cache("items").get(key, String.class)).isEqualTo(value);
        });
    }

    @Test
    void duringAnOutageMethodsRunAndEvictionsFail() {
        try (TenureServer server = TenureServer.start()) {
            server.pause();
            try (Instance shop = start(server, "tenure.request-timeout=1s")) {
                assertThat(shop.get("a", "loaded")).isEqualTo("loaded");
                server.resume();
                awaitCached(shop, "a", "old");
                server.pause();
                eventually(() -> assertThat(shop.bean().getOnce("a", () -> "loaded")).isEqualTo("loaded"));
                assertThatThrownBy(() -> shop.bean().evict("a")).isInstanceOf(TenureException.class);
                assertThatThrownBy(() -> shop.cache("items").putIfAbsent("b", 1)).isInstanceOf(TenureException.class);
                assertThatThrownBy(() -> shop.cache("items").put("b", 1)).isInstanceOf(TenureException.class);
                assertThat(shop.context().getBean(CacheManager.class).getCacheNames()).contains("items");
                server.resume();
                assertThat(shop.get("a", "new")).isEqualTo("new");
                awaitCached(shop, "a", "new");
            }
        }
    }

    @Test
    void aFullStoreStillRemovesOldValues() {
        try (TenureServer server = TenureServer.start("--quota-backend-bytes", "4194304"); Instance shop = start(server)) {
            List<String> keys = List.of("a", "b", "c", "d");
            keys.forEach(key -> awaitCached(shop, key, "old"));
            assertThatThrownBy(() -> {
                for (int number = 0; number < 4; number++) {
                    shop.client().put("big" + number, new byte[1 << 20]);
                }
            }).isInstanceOf(StoreFullException.class);
            shop.bean().evict("a");
            shop.bean().put("b", () -> "new");
            assertThatThrownBy(() -> shop.cache("items").put("d", "new")).isInstanceOf(StoreFullException.class);
            shop.transaction().executeWithoutResult(status -> shop.bean().evict("c"));
            keys.forEach(key -> assertThat(shop.bean().getOnce(key, () -> "new")).isEqualTo("new"));
            try (Instance late = start(server)) {
                assertThat(late.get("a", "new")).isEqualTo("new");
            }
        }
    }

    @Test
    @SuppressWarnings("try") // Both must end before the block does.
    void aRestoreBringsNoEntryBack(@TempDir Path directory) throws Exception {
        String backup = directory.resolve("backup").toString();
        String data = directory.resolve("data").toString();
        String nextEndpoint;
        try (ServerSocket free = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            nextEndpoint = "http://127.0.0.1:" + free.getLocalPort();
        }
        try (TenureServer server = TenureServer.start();
                Instance shop = start(server, "tenure.endpoints=" + server.endpoint() + "," + nextEndpoint)) {
            awaitCached(shop, "a", "old");
            server.run("snapshot", "save", backup);
            shop.bean().evict("a");
            server.run("snapshot", "restore", backup, "--data-dir", data);
            server.close();
            Process restored = new ProcessBuilder(System.getenv().getOrDefault("TENURE_BIN", "tenure"), "serve", "--data-dir", data,
                    "--listen-client-urls=" + nextEndpoint, "--listen-peer-urls=", "--unsafe-no-fsync", "--wal-segment-bytes=8388608",
                    "--ballast-bytes=0").redirectErrorStream(true).redirectOutput(directory.resolve("log").toFile()).start();
            try {
                assertThat(shop.get("a", "new")).isEqualTo("new");
                awaitCached(shop, "a", "new");
                try (Instance late = start(server, "tenure.endpoints=" + nextEndpoint)) {
                    assertThat(late.get("a", "loaded")).isEqualTo("new");
                }
                shop.close();
            } finally {
                restored.destroyForcibly().waitFor();
            }
        }
    }

    @Test
    void aUserNeedsOnlyThePrefixOfItsNamespace() {
        try (TenureServer server = TenureServer.start()) {
            server.run("role", "add", "shop");
            server.run("role", "grant-permission", "shop", "readwrite", PREFIX, "--prefix");
            server.run("user", "add", "shop:test-password", "--role", "shop");
            server.run("user", "add", "root:test-password");
            server.run("auth", "enable");
            try (Instance shop = start(server, "tenure.user=shop", "tenure.password=test-password")) {
                assertThat(shop.client().list(PREFIX + "history")).hasSize(1);
                shop.bean().getOnce("a", () -> "old");
                assertThat(shop.get("a", "loaded")).isEqualTo("old");
                shop.transaction().executeWithoutResult(status -> shop.bean().put("a", () -> "new"));
                assertThat(shop.get("a", "loaded")).isEqualTo("new");
                assertThatAFailedEvictionIsRepeated(server, shop);
                awaitCached(shop, "a", "old");
                shop.client().disallowCaches(PREFIX);
                shop.client().txn().deletePrefix(PREFIX).commit();
                awaitCached(shop, "a", "loaded");
            }
            assertThatThrownBy(() -> start(server, "tenure.user=shop", "tenure.password=test-password", "tenure.cache.namespace=wiki"))
                    .hasMessageContainingAll("readwrite", "tenure cache allow /spring-caches/wiki/");
        }
    }

    private static void assertThatAFailedEvictionIsRepeated(TenureServer server, Instance shop) {
        server.run("--user=root:test-password", "role", "grant-permission", "shop", "read", PREFIX, "--prefix");
        assertThatThrownBy(() -> shop.bean().evict("a")).hasMessageContaining("permission denied");
        assertThat(shop.get("a", "loaded")).isEqualTo("loaded");
        server.run("--user=root:test-password", "role", "grant-permission", "shop", "readwrite", PREFIX, "--prefix");
        eventually(() -> assertThat(shop.client().list(PREFIX + "values/")).isEmpty());
    }
}
