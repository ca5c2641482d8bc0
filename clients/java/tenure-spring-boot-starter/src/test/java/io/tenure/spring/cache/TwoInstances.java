package io.tenure.spring.cache;

import io.tenure.Tenure;
import io.tenure.spring.TenureAutoConfiguration;
import io.tenure.testing.TenureServer;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.awaitility.Awaitility;
import org.awaitility.core.ThrowingRunnable;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.TestInstance;
import org.springframework.boot.test.util.TestPropertyValues;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.CachePut;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;

/** Gives each test class a server and two instances of one application, and each test a key of its own. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
abstract class TwoInstances {
    final ExecutorService threads = Executors.newCachedThreadPool();
    TenureServer server;
    Instance first;
    Instance second;
    String key;

    /** The caller passes the body of each method. */
    static class Bodies {
        @Cacheable(cacheNames = "items", key = "#p0")
        public Object get(Object key, Supplier<?> body) {
            return body.get();
        }

        @Cacheable(cacheNames = "items", key = "#p0", sync = true)
        public Object getOnce(Object key, Supplier<?> body) {
            return body.get();
        }

        @Cacheable(cacheNames = "items", key = "#p0")
        public CompletableFuture<Object> retrieve(Object key, Supplier<?> body) {
            return CompletableFuture.supplyAsync(body::get, task -> new Thread(task).start());
        }

        @Cacheable(cacheNames = "items", key = "#p0", sync = true)
        public CompletableFuture<Object> retrieveOnce(Object key, Supplier<?> body) {
            return retrieve(key, body);
        }

        @Cacheable(cacheNames = "items", key = "#p0")
        public Optional<List<Long>> find(Object key, List<Long> result) {
            return Optional.ofNullable(result);
        }

        @Cacheable(cacheNames = "items", key = "#p0")
        public Mono<Object> publish(Object key, Supplier<?> body) {
            return Mono.fromSupplier(body);
        }

        @Cacheable(cacheNames = "items", key = "#p0")
        public Flux<Object> stream(Object key, Supplier<?> body) {
            return Flux.from(Mono.<Object>fromSupplier(body)).hide();
        }

        @CachePut(cacheNames = "items", key = "#p0")
        public Object put(Object key, Supplier<?> body) {
            return body.get();
        }

        @CacheEvict("items")
        public void evict(Object key) {}

        @CacheEvict(cacheNames = "items", allEntries = true)
        public void clear() {}

        @CacheEvict(cacheNames = "items", key = "#p0", beforeInvocation = true)
        public <T> T evictBefore(Object key, Supplier<T> body) {
            return body.get();
        }

        @CacheEvict(cacheNames = "items", allEntries = true, beforeInvocation = true)
        public void clearBefore(Supplier<?> body) {
            get("nested", body);
        }
    }

    record Instance(AnnotationConfigApplicationContext context, Bodies bean) implements AutoCloseable {
        Cache cache(String name) {
            return context.getBean(CacheManager.class).getCache(name);
        }

        Object get(Object key, Object loaded) {
            return bean.get(key, () -> loaded);
        }

        Tenure client() {
            return context.getBean(Tenure.class);
        }

        TransactionTemplate transaction() {
            return new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
        }

        @Override
        public void close() {
            context.close();
        }
    }

    static Instance start(TenureServer server, String... properties) {
        return start(server, context -> {}, properties);
    }

    static Instance start(TenureServer server, Consumer<AnnotationConfigApplicationContext> beans, String... properties) {
        var context = new AnnotationConfigApplicationContext();
        beans.accept(context);
        TestPropertyValues.of("tenure.endpoints=" + server.endpoint(), "tenure.request-timeout=60s", "tenure.cache.namespace=shop")
                .and(properties).applyTo(context);
        context.registerBean(DataSourceTransactionManager.class,
                () -> new DataSourceTransactionManager(new DriverManagerDataSource("jdbc:h2:mem:")));
        context.register(Bodies.class, TenureAutoConfiguration.class, TenureCacheAutoConfiguration.class);
        context.refresh();
        return new Instance(context, context.getBean(Bodies.class));
    }

    @BeforeAll
    void startAll() {
        server = TenureServer.start();
        first = start(server);
        second = start(server);
    }

    @BeforeEach
    void chooseKey() {
        key = UUID.randomUUID().toString();
    }

    @AfterAll
    void stopAll() {
        threads.shutdown();
        first.close();
        second.close();
        server.close();
    }

    /** Runs a call on another thread, and so outside the caller's transaction. */
    void elsewhere(Runnable call) {
        CompletableFuture.runAsync(call, threads).orTimeout(1, TimeUnit.MINUTES).join();
    }

    /** Returns a body that has read "old" when something else happens. */
    Supplier<Object> overtakenBy(Runnable call) {
        return () -> {
            elsewhere(call);
            return "old";
        };
    }

    static void eventually(ThrowingRunnable assertion) {
        Awaitility.await().pollInSameThread().dontCatchUncaughtExceptions().atMost(Duration.ofMinutes(1)).untilAsserted(assertion);
    }
}
