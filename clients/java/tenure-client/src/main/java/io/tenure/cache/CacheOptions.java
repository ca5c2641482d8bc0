package io.tenure.cache;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.internal.runtime.Arguments;
import java.time.Duration;

/** Says how old the answers of a cache may be, and how much it keeps. It is immutable. */
public final class CacheOptions {
    private static final long DEFAULT_BYTES_MAX = 64 << 20;

    private final Duration time;
    private final boolean isStrict;
    private final int maxKeys;
    private final long maxBytes;

    private CacheOptions(Duration time, boolean isStrict, int maxKeys, long maxBytes) {
        this.time = time;
        this.isStrict = isStrict;
        this.maxKeys = maxKeys;
        this.maxBytes = maxBytes;
    }

    /**
     * Describes a cache that is usually milliseconds behind, and never more than this. If its copy may be older, it asks the cluster first,
     * and fails if that is unreachable. With zero, each read asks the cluster.
     */
    public static CacheOptions maxAge(Duration maxAge) {
        return new CacheOptions(Duration.ofNanos(Arguments.nanos("maximum age", maxAge)), false, 0, 0);
    }

    /**
     * Describes a cache that returns no older value once a write of any client is acknowledged. Exactly its prefix must
     * {@linkplain Caches#allowCaches allow} that. Reads come from memory while it holds a lease, and otherwise from the cluster. If the
     * program hangs or crashes, writes to the prefix wait for up to 2 s. An expiry does not wait.
     */
    public static CacheOptions strict() {
        return strict(Duration.ofSeconds(2));
    }

    /** Like {@link #strict()}, with another TTL for the lease than 2 s: from 100 ms to 4 s. */
    public static CacheOptions strict(Duration ttl) {
        long nanos = Arguments.nanos("TTL", ttl);
        boolean isValid = nanos >= 100 * MILLISECOND && nanos <= 4 * SECOND;
        Arguments.require(isValid, "the TTL of a strict cache must be between 100 ms and 4 s, but is " + ttl);
        return new CacheOptions(ttl, true, 0, 0);
    }

    /** Like {@link #limit(int, long)}, with 64 MiB. */
    public CacheOptions limit(int maxKeys) {
        return limit(maxKeys, DEFAULT_BYTES_MAX);
    }

    /**
     * Returns options for a cache of single keys. It reads a key when it is first asked for, and also remembers that a key is missing.
     * Above this number of keys, or of bytes in keys and values, it drops those that were not used recently.
     */
    public CacheOptions limit(int maxKeys, long maxBytes) {
        Arguments.require(maxKeys > 0 && maxBytes > 0, "the limits must be positive, not " + maxKeys + " keys and " + maxBytes + " bytes");
        return new CacheOptions(time, isStrict, maxKeys, maxBytes);
    }

    /** Returns whether the cache is strict. */
    public boolean isStrict() {
        return isStrict;
    }

    /** Returns how long the cache answers without contact to the cluster: its maximum age, or the TTL of its lease. */
    public Duration validity() {
        return time;
    }

    /** Returns the limit for the number of keys, or 0 if the cache keeps all. */
    public int maxKeys() {
        return maxKeys;
    }

    /** Returns the limit for the bytes in keys and values, or 0 if the cache keeps all. */
    public long maxBytes() {
        return maxBytes;
    }
}
