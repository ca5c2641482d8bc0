package io.tenure.spring.cache;

import io.tenure.spring.cache.TwoInstances.Instance;
import io.tenure.testing.TenureServer;
import java.util.List;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.springframework.cache.CacheManager;

/** Tenure's caches keep Spring's contract, and each change takes effect at once. */
class TenureContractTest extends CacheContract {
    private TenureServer server;
    private List<Instance> instances;

    @BeforeAll
    void start() {
        server = TenureServer.start();
        instances = Stream.generate(() -> TwoInstances.start(server, "spring.cache.cache-names=" + LISTED)).limit(2).toList();
    }

    @AfterAll
    void stop() {
        instances.forEach(Instance::close);
        server.close();
    }

    @Override
    CacheManager manager(int instance) {
        return instances.get(instance).context().getBean(CacheManager.class);
    }
}
