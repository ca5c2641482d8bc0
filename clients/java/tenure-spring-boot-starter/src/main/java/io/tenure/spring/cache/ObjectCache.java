package io.tenure.spring.cache;

import static java.util.Objects.requireNonNullElse;

import io.tenure.TenureException;
import io.tenure.cache.CodecException;
import io.tenure.internal.cache.Lookup;
import io.tenure.internal.cache.SharedCache;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Blocking;
import io.tenure.spring.cache.encoding.Keys;
import io.tenure.spring.cache.encoding.ValueCodec;
import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BooleanSupplier;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.jspecify.annotations.Nullable;
import org.springframework.cache.Cache.ValueWrapper;

/** Converts between the objects of the program and the bytes of a {@link SharedCache}, and keeps the decoded values for hits. */
final class ObjectCache {
    private static final Log LOG = LogFactory.getLog(TenureCacheManager.class);
    /** Limits the log and the memory if the messages differ. */
    private static final int WARNINGS_MAX = 100;

    final String name;
    final SharedCache shared;
    final Origins origins;

    private final ValueCodec codec;
    private final boolean copiesValues;
    /** An entry leaves with the bytes that it was decoded from, so the limits of the shared cache apply. */
    private final Map<Object, Hit> hits = new ConcurrentHashMap<>();
    private final Set<String> warnings = ConcurrentHashMap.newKeySet();

    /** The value is null for a miss. The lookup is null if the cluster was not asked or has failed. */
    record Read(@Nullable ValueWrapper value, @Nullable Lookup lookup) {}

    private record Hit(Lookup lookup, ValueCodec.Decoded value) {}

    /** Stands in for a key that equals none of its copies. */
    private record EncodedKey(String text) {}

    ObjectCache(String name, SharedCache shared, Origins origins, ValueCodec codec, boolean copiesValues) {
        this.name = name;
        this.shared = shared;
        this.origins = origins;
        this.codec = codec;
        this.copiesValues = copiesValues;
    }

    /** Returns a value from memory, or null if that needs {@link #read}. */
    @Nullable ValueWrapper peek(Object key) {
        Hit hit = hits.get(Arguments.present("key", key));
        return hit != null && hit.lookup.isCurrent() ? handOut(hit) : null;
    }

    /** If a transaction changed a shared object, other threads would see uncommitted data. */
    private @Nullable ValueWrapper handOut(Hit hit) {
        return hit.value.isMutable() && (copiesValues || Origins.canWrite()) ? decode(hit.lookup.value(), null) : hit.value;
    }

    Read read(Object key, @Nullable Method method) {
        String text = Keys.encode(key);
        ValueWrapper known = peek(new EncodedKey(text));
        CacheTransaction transaction = origins.current().transaction();
        try {
            if (known == null && transaction != null) {
                known = decode(transaction.read(shared, text), method);
            }
            if (known != null) {
                return new Read(known, null);
            }
            Lookup lookup = Blocking.join(shared.read(text));
            ValueCodec.Decoded value = decode(lookup.value(), method);
            return new Read(value == null ? null : remember(key, text, new Hit(lookup, value)), lookup);
        } catch (TenureException e) {
            // The client has logged it.
            return new Read(null, null);
        }
    }

    private @Nullable ValueWrapper remember(Object key, String text, Hit hit) {
        Object copy = requireNonNullElse(Keys.copy(key), new EncodedKey(text));
        hits.put(copy, hit);
        hit.lookup.onDrop(() -> hits.computeIfPresent(copy, (same, newest) -> newest.lookup.equals(hit.lookup) ? null : newest));
        return handOut(hit);
    }

    /** Stores the result of a load, if possible. Returns whether that waits for a commit. */
    boolean fill(String key, byte @Nullable [] value, Origins.Origin origin) {
        if (value == null) {
            return false;
        }
        CacheTransaction transaction = origin.transaction();
        if (transaction != null) {
            return transaction.fill(shared, key, value, origin.since());
        }
        CacheTransaction.awaitQuietly(shared.fill(key, value, origin.since()));
        return false;
    }

    /** It evicts if the value cannot be cached, or changes before the commit. JPA sets versions and timestamps as late as that. */
    void put(String key, @Nullable Object value, @Nullable Method method, Origins.Origin origin) {
        byte[] bytes = encode(value, method);
        change(key, bytes, origin, () -> !Arrays.equals(bytes, encode(value, method)));
    }

    /** Without a key, it clears the cache. */
    void evict(@Nullable String key, Origins.Origin origin) {
        change(key, null, origin, () -> false);
    }

    private void change(@Nullable String key, byte @Nullable [] value, Origins.Origin origin, BooleanSupplier isOutdated) {
        CacheTransaction transaction = origin.transaction();
        if (transaction != null) {
            transaction.change(shared, key, value, origin.since(), isOutdated);
        } else {
            Blocking.join(shared.change(key, value, origin.since(), null));
        }
    }

    /** Returns null if the value cannot be cached. The method has succeeded, so its caller still gets the value. */
    byte @Nullable [] encode(@Nullable Object value, @Nullable Method method) {
        try {
            return codec.encode(value, method);
        } catch (CodecException e) {
            warnOnce("cannot store a value, so each call loads it: " + e.getMessage());
            return null;
        }
    }

    private ValueCodec.@Nullable Decoded decode(byte @Nullable [] bytes, @Nullable Method method) {
        try {
            return bytes == null ? null : codec.decode(bytes, method);
        } catch (CodecException e) {
            warnOnce("treats a stored value as missing: " + e.getMessage());
            return null;
        }
    }

    private void warnOnce(String problem) {
        if (warnings.size() < WARNINGS_MAX && warnings.add(problem)) {
            LOG.warn("the cache " + Arguments.quote(name) + " " + problem);
        }
    }
}
