package io.tenure.internal.net;

import java.lang.reflect.Field;
import java.net.InetAddress;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.ConcurrentMap;

/**
 * The JVM's cache of host names. It keeps an answer for 30 s, so a lock would expire while the client tries a member's old address. No API
 * bypasses the cache, and a resolver of our own would ignore the system's settings. So this removes the one entry.
 */
final class NameCache {
    private static final Map<?, ?> ENTRIES = find();

    private NameCache() {}

    static void forget(String host) {
        ENTRIES.remove(host);
    }

    /** Protobuf needs {@code Unsafe} anyway. If a JVM has another kind of cache, its entries stay until they expire. */
    private static Map<?, ?> find() {
        try {
            Class<?> type = Class.forName("sun.misc.Unsafe");
            Field instance = type.getDeclaredField("theUnsafe");
            instance.setAccessible(true);
            Object unsafe = instance.get(null);
            Field cache = Class.forName(InetAddress.class.getName()).getDeclaredField("cache");
            Object base = type.getMethod("staticFieldBase", Field.class).invoke(unsafe, cache);
            Object offset = type.getMethod("staticFieldOffset", Field.class).invoke(unsafe, cache);
            return (ConcurrentMap<?, ?>) type.getMethod("getObject", Object.class, long.class).invoke(unsafe, base, offset);
        } catch (ReflectiveOperationException | RuntimeException e) {
            return new HashMap<>();
        }
    }
}
