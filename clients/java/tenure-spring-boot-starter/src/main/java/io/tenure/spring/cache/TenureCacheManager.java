package io.tenure.spring.cache;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.tenure.StoreFullException;
import io.tenure.Tenure;
import io.tenure.TenureException;
import io.tenure.UnavailableException;
import io.tenure.UnknownOutcomeException;
import io.tenure.internal.cache.SharedCache;
import io.tenure.internal.cache.SharedCaches;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Blocking;
import io.tenure.spring.cache.encoding.ValueCodec;
import java.net.URLDecoder;
import java.net.URLEncoder;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;
import org.springframework.cache.Cache;
import org.springframework.cache.CacheManager;

/**
 * Spring's caches on a strict cache. Hits come from local memory. Once an eviction or a put has returned, no instance of the application
 * gets the old value from its cache. It creates each cache at its first use.
 */
public final class TenureCacheManager implements CacheManager, AutoCloseable {
    final SharedCaches shared;
    final Origins origins;
    final ValueCodec codec;

    private final TenureCacheProperties properties;
    private final Supplier<List<String>> declaredNames;
    private final Map<String, Cache> caches = new ConcurrentHashMap<>();

    TenureCacheManager(Tenure tenure, TenureCacheProperties properties, ValueCodec codec, Supplier<List<String>> declaredNames) {
        Arguments.require(properties.namespace().matches("[A-Za-z0-9][A-Za-z0-9._-]{0,63}"),
                "tenure.cache.namespace must have 1 to 64 characters of A-Za-z0-9._- and start with a letter or digit");
        this.properties = properties;
        this.codec = codec;
        this.declaredNames = declaredNames;
        String prefix = "/spring-caches/" + properties.namespace() + "/";
        shared = new SharedCaches(tenure, prefix);
        origins = new Origins(shared);
        // Wrong settings must fail now, and not at the first call.
        properties.of("");
        properties.caches().keySet().forEach(this::getCache);
        start(prefix);
    }

    private void start(String prefix) {
        try {
            Blocking.join(shared.start());
        } catch (UnavailableException | UnknownOutcomeException | StoreFullException e) {
            // The client has logged it, and keeps trying.
        } catch (TenureException e) {
            shared.close();
            throw new TenureException("cannot open a strict cache of " + prefix + ": " + e.getMessage() + ". The user needs readwrite "
                    + "permission for this prefix, and `tenure cache allow " + prefix + "` must succeed", e);
        }
    }

    @Override
    public Cache getCache(String name) {
        Cache cache = caches.get(name);
        return cache != null ? cache : caches.computeIfAbsent(name, this::create);
    }

    private Cache create(String name) {
        TenureCacheProperties.Settings settings = properties.of(name);
        SharedCache bytes = new SharedCache(shared, URLEncoder.encode(name, UTF_8), settings.ttl(), settings.limits());
        return new DirectCache(new ObjectCache(name, bytes, origins, codec, settings.copyValues()));
    }

    /** Returns the caches that this instance declares or has used. If the cluster answers, it adds all caches that have entries. */
    @Override
    public Collection<String> getCacheNames() {
        Set<String> names = new TreeSet<>(caches.keySet());
        names.addAll(declaredNames.get());
        try {
            Blocking.join(shared.names()).forEach(name -> names.add(URLDecoder.decode(name, UTF_8)));
        } catch (TenureException e) {
            // The actuator asks at the start, which must also succeed in an outage.
        }
        return Collections.unmodifiableSet(names);
    }

    /** Releases the lease of the strict cache. The entries stay in the cluster. */
    @Override
    public void close() {
        shared.close();
    }
}
