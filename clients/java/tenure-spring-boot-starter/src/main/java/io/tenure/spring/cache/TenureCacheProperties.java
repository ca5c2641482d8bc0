package io.tenure.spring.cache;

import static java.util.Objects.requireNonNullElse;

import io.tenure.InvalidArgumentException;
import io.tenure.cache.CacheOptions;
import io.tenure.internal.runtime.Arguments;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.Map;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.boot.convert.DurationUnit;
import org.springframework.util.unit.DataSize;

/**
 * The settings for Spring's caches.
 *
 * @param namespace Name that all instances of this application share, and no other application. Setting it enables the caches.
 * @param ttl Time after which an entry expires.
 * @param maxEntries Number of entries of each cache that an instance keeps in memory, and that it stores in the cluster.
 * @param maxSize The same limit for the size of the encoded entries.
 * @param copyValues Whether each hit returns its own copy of a mutable value. Transactions that can write always get a copy.
 * @param caches Settings for single caches, by name.
 */
@ConfigurationProperties("tenure.cache")
public record TenureCacheProperties(
        @DefaultValue("") String namespace,
        @DefaultValue("10m") @DurationUnit(ChronoUnit.SECONDS) Duration ttl,
        @DefaultValue("10000") int maxEntries,
        @DefaultValue("16MB") DataSize maxSize,
        @DefaultValue("true") boolean copyValues,
        @DefaultValue Map<String, Overrides> caches) {
    /**
     * The settings in which one cache differs from the others.
     *
     * @param ttl Time after which an entry expires.
     * @param maxEntries Number of entries that an instance keeps in memory, and that it stores in the cluster.
     * @param maxSize The same limit for the size of the encoded entries.
     * @param copyValues Whether each hit returns its own copy of a mutable value.
     */
    public record Overrides(@DurationUnit(ChronoUnit.SECONDS) @Nullable Duration ttl, @Nullable Integer maxEntries,
            @Nullable DataSize maxSize, @Nullable Boolean copyValues) {}

    record Settings(Duration ttl, CacheOptions limits, boolean copyValues) {}

    /** Returns the checked settings of a cache. */
    Settings of(String name) {
        Overrides own = caches.getOrDefault(name, new Overrides(null, null, null, null));
        try {
            long bytes = requireNonNullElse(own.maxSize, maxSize).toBytes();
            return new Settings(Duration.ofMillis(Arguments.ttlMillis(requireNonNullElse(own.ttl, ttl))),
                    CacheOptions.strict().limit(requireNonNullElse(own.maxEntries, maxEntries), bytes),
                    requireNonNullElse(own.copyValues, copyValues));
        } catch (InvalidArgumentException e) {
            throw new InvalidArgumentException("tenure.cache" + (name.isEmpty() ? "" : ".caches." + name) + ": " + e.getMessage());
        }
    }
}
