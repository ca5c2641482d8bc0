package io.tenure.bench;

import io.tenure.spring.TenureAutoConfiguration;
import io.tenure.spring.cache.TenureCacheAutoConfiguration;
import java.net.URI;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Function;
import org.springframework.cache.CacheManager;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.cache.caffeine.CaffeineCacheManager;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;

/** The compared cache managers. Caffeine has Tenure's default TTL and size limit. Spring's Redis cache has none. */
enum CacheLibrary implements Column {
    TENURE("Tenure"), CAFFEINE("Caffeine"), REDIS("Spring Data Redis");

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
            case REDIS -> {
                URI server = URI.create("redis://" + addresses.apply(Server.REDIS));
                context.registerBean(LettuceConnectionFactory.class,
                        () -> new LettuceConnectionFactory(server.getHost(), server.getPort()));
                context.registerBean(CacheManager.class, () -> RedisCacheManager.create(context.getBean(LettuceConnectionFactory.class)));
            }
        }
        context.refresh();
        return context.getBean(Catalog.class);
    }
}
