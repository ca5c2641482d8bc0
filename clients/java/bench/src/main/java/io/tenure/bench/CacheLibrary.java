package io.tenure.bench;

import io.tenure.spring.TenureAutoConfiguration;
import io.tenure.spring.cache.TenureCacheAutoConfiguration;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Function;
import org.redisson.spring.cache.RedissonSpringCacheManager;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.cache.caffeine.CaffeineCacheManager;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.env.MapPropertySource;

/** The compared cache managers. Caffeine has Tenure's default TTL and size limit. Redisson has none, which is its fastest setting. */
enum CacheLibrary implements Column {
    TENURE("Tenure"), CAFFEINE("Caffeine"), REDISSON("Redisson");

    private final String title;

    @EnableCaching
    static class Annotations {}

    CacheLibrary(String title) {
        this.title = title;
    }

    @Override
    public String title() {
        return title;
    }

    /** Starts one instance of an application. It runs until the JVM exits. */
    Catalog start(Function<Server, String> addresses, AtomicLong database) {
        var context = new AnnotationConfigApplicationContext();
        context.register(Annotations.class);
        context.registerBean(Catalog.class, () -> new Catalog(database));
        switch (this) {
            case TENURE -> {
                context.getEnvironment().getPropertySources().addFirst(new MapPropertySource(
                        "bench", Map.of("tenure.endpoints", addresses.apply(Server.TENURE), "tenure.cache.namespace", "bench")));
                context.register(TenureAutoConfiguration.class, TenureCacheAutoConfiguration.class);
            }
            case CAFFEINE -> context.registerBean(CacheManager.class, () -> {
                CaffeineCacheManager manager = new CaffeineCacheManager();
                manager.setCacheSpecification("maximumSize=10000,expireAfterWrite=10m");
                return manager;
            });
            case REDISSON -> context.registerBean(
                    CacheManager.class, () -> new RedissonSpringCacheManager(Library.redissonClient(addresses.apply(Server.REDIS))));
        }
        context.refresh();
        return context.getBean(Catalog.class);
    }
}
