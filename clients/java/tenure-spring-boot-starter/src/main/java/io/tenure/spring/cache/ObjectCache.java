package io.tenure.spring.cache;

import static java.util.Objects.requireNonNullElse;

import io.tenure.TenureException;
import io.tenure.cache.CodecException;
import io.tenure.internal.cache.Lookup;
import io.tenure.internal.cache.SharedCache;
import io.tenure.internal.cache.Version;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Blocking;
import io.tenure.spring.cache.encoding.Decoded;
import io.tenure.spring.cache.encoding.Keys;
import io.tenure.spring.cache.encoding.ValueCodec;
import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.jspecify.annotations.Nullable;
import org.springframework.cache.Cache.ValueWrapper;

/** Converts between the objects of the program and the bytes of a {@link SharedCache}, and keeps the decoded values for hits. */
final class ObjectCache {
    private static final Log LOG = LogFactory.getLog(TenureCacheManager.class);
    /** Limits the log and the memory if the messages differ. */
    private static final int WARNINGS_MAX = 100;
    /** The entry of a key whose last value could not be cached. */
    private static final byte[] UNCACHEABLE = {};

    final String name;
    final SharedCache shared;
    final Origins origins;

    private final ValueCodec codec;
    private final boolean copiesValues;
    /** An entry leaves with the bytes that it was decoded from, so the limits of the shared cache apply. */
    private final Map<Object, Hit> hits = new ConcurrentHashMap<>();
    private final Set<String> warnings = ConcurrentHashMap.newKeySet();

    /** The value is null for a miss. The lookup is null if the caller should not wait for the loads of others. */
    record Read(@Nullable ValueWrapper value, @Nullable Lookup lookup) {}

    private record Hit(Lookup lookup, Decoded value) {}

    /** Stands in for a key that equals none of its copies. */
    private record EncodedKey(String text) {}

    ObjectCache(String name, SharedCache shared, Origins origins, ValueCodec codec, boolean copiesValues) {
        this.name = name;
        this.shared = shared;
        this.origins = origins;
        this.codec = codec;
        this.copiesValues = copiesValues;
    }

    /** Returns null if the key cannot be cached. A change must then clear the cache, because an equal key may have an entry. */
    @Nullable String encodeKey(Object key) {
        try {
            return Keys.encode(key);
        } catch (CodecException e) {
            warnOnce(e.getMessage() + ". Until then, each call with such a key loads its value, and each change clears the cache");
            return null;
        }
    }

    /** Returns a value from memory, or null if that needs {@link #read}. */
    @Nullable ValueWrapper peek(Object key) {
        Arguments.present("key", key);
        Hit hit;
        try {
            hit = hits.get(key);
        } catch (RuntimeException e) {
            // For example, the key is a detached proxy of Hibernate, which has no hash code.
            return null;
        }
        return hit != null && hit.lookup.isCurrent() ? handOut(hit.value) : null;
    }

    /** If a transaction changed a shared object, other threads would see uncommitted data. */
    private @Nullable ValueWrapper handOut(Decoded value) {
        try {
            return value.isMutable() && (copiesValues || Origins.canWrite()) ? value.copy() : value;
        } catch (CodecException e) {
            warnOnce("treats a stored value as missing: " + e.getMessage());
            return null;
        }
    }

    /** The text is that of {@link #encodeKey}. */
    Read read(Object key, @Nullable String text, @Nullable Method method) {
        if (text == null) {
            return new Read(null, null);
        }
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
            byte[] bytes = lookup.value();
            if (Arrays.equals(bytes, UNCACHEABLE)) {
                return new Read(null, null);
            }
            Decoded value = decode(bytes, method);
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
        return handOut(hit.value);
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

    /** Tells the callers with {@code sync} in all instances that they would wait for each other in vain. */
    void markUncacheable(String key, Version since) {
        CacheTransaction.awaitQuietly(shared.fill(key, UNCACHEABLE, since));
    }

    /**
     * Stores the result of {@code @CachePut}. It evicts if the value cannot be cached, or changes before the commit. JPA sets versions and
     * timestamps as late as that.
     */
    void update(@Nullable String key, @Nullable Object value, @Nullable Method method, Origins.Origin origin) {
        byte[] bytes = key == null ? null : encode(value, method);
        CacheTransaction transaction = origin.transaction();
        if (bytes == null) {
            evict(key, origin);
        } else if (transaction != null) {
            transaction.change(shared, key,
                    new CacheTransaction.Value(bytes, origin.since(), () -> !Arrays.equals(bytes, encode(value, method))));
        } else {
            Blocking.join(shared.change(key, bytes, origin.since(), null));
        }
    }

    /** Stores a value whatever others have done to its key. It evicts if the value cannot be cached. */
    void put(@Nullable String key, @Nullable Object value) {
        byte[] bytes = encode(value, null);
        Origins.Origin origin = origins.current();
        CacheTransaction transaction = origin.transaction();
        if (key == null || bytes == null) {
            evict(key, origin);
        } else if (transaction != null) {
            transaction.change(shared, key, CacheTransaction.Value.unconditional(bytes));
        } else {
            Blocking.join(shared.put(key, bytes, null));
        }
    }

    /** Stores at once, also in a transaction. A result of null means that the value is stored, so each failure throws. */
    @Nullable ValueWrapper putIfAbsent(String key, @Nullable Object value) {
        byte[] bytes = codec.encode(value, null);
        CacheTransaction transaction = origins.current().transaction();
        byte[] present = transaction == null ? null : transaction.read(shared, key);
        while (present == null) {
            Lookup lookup = Blocking.join(shared.read(key));
            present = Arrays.equals(lookup.value(), UNCACHEABLE) ? null : lookup.value();
            if (present == null && Blocking.join(shared.replace(key, lookup, bytes))) {
                if (transaction != null) {
                    transaction.noteStored(shared, key, bytes);
                }
                return null;
            }
        }
        return codec.decode(present, null);
    }

    /** Without a key, it clears the cache. */
    void evict(@Nullable String key, Origins.Origin origin) {
        CacheTransaction transaction = origin.transaction();
        if (transaction != null) {
            transaction.change(shared, key, null);
        } else {
            Blocking.join(shared.change(key, null, origin.since(), null));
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

    private @Nullable Decoded decode(byte @Nullable [] bytes, @Nullable Method method) {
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
