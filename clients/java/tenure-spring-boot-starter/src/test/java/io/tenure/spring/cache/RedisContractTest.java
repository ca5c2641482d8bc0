package io.tenure.spring.cache;

import static io.tenure.spring.cache.TwoInstances.eventually;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatCode;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Path;
import java.util.List;
import java.util.Set;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.cache.CacheManager;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;

/** Shows that the contract tests ask for what users of Spring Data Redis get, with its default settings. It needs redis-server. */
class RedisContractTest extends CacheContract {
    private static final String HOST = "127.0.0.1";

    private Process server;
    private LettuceConnectionFactory connections;
    private List<RedisCacheManager> managers;

    @BeforeAll
    void start(@TempDir Path directory) throws IOException {
        int port;
        try (ServerSocket free = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            port = free.getLocalPort();
        }
        server = new ProcessBuilder("redis-server", "--bind", HOST, "--port", Integer.toString(port), "--save", "")
                .directory(directory.toFile()).redirectOutput(directory.resolve("log").toFile()).redirectErrorStream(true).start();
        connections = new LettuceConnectionFactory(HOST, port);
        connections.afterPropertiesSet();
        eventually(() -> assertThatCode(() -> connections.getConnection().ping()).doesNotThrowAnyException());
        managers = Stream.generate(() -> RedisCacheManager.builder(connections).initialCacheNames(Set.of(LISTED)).build())
                .limit(2).toList();
        managers.forEach(RedisCacheManager::afterPropertiesSet);
    }

    @AfterAll
    void stop() throws InterruptedException {
        connections.destroy();
        server.destroyForcibly().waitFor();
    }

    @Override
    CacheManager manager(int instance) {
        return managers.get(instance);
    }

    /** Spring Data Redis 4 does not wait for these writes. */
    @Override
    void settle(Runnable assertion) {
        eventually(assertion::run);
    }

    /** Redis breaks this clause: a second caller does not wait for a running load. */
    @Test
    @Override
    void concurrentCallersLoadOnce() {
        assertThat(manager(0).getCache(LISTED).get("a", () -> "first, " + manager(1).getCache(LISTED).get("a", () -> "second")))
                .isEqualTo("first, second");
    }
}
