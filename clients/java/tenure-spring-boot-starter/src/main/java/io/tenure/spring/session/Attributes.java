package io.tenure.spring.session;

import io.tenure.internal.runtime.Arguments;
import java.io.IOException;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.jspecify.annotations.Nullable;

/** The attributes of a session, as one request sees them. It decodes them when they are used, and finds out which ones were changed. */
final class Attributes {
    private static final Log LOG = LogFactory.getLog(Attributes.class);

    private final AttributeCodec codec;
    /** The entries as this request has read or written them. */
    private final Map<String, Object> stored = new ConcurrentHashMap<>();
    private final Map<String, Optional<Object>> values = new ConcurrentHashMap<>();
    /** The attributes that the request has set, or whose objects it can have changed in place. */
    private final Set<String> tracked = ConcurrentHashMap.newKeySet();

    Attributes(AttributeCodec codec, Map<String, @Nullable Object> data) {
        this.codec = codec;
        markStored(data);
    }

    @Nullable Object get(String name) {
        return values.computeIfAbsent(name, this::decode).orElse(null);
    }

    /** An upgrade can change a class. An error would then lock the visitor out, even from the login page. */
    private Optional<Object> decode(String name) {
        try {
            Object entry = stored.get(name);
            Object value = codec.decode(entry);
            if (value != null && AttributeCodec.isSerialized(entry)) {
                // An equal object can have other bytes, such as a HashMap with another capacity. That must not count as a change.
                stored.put(name, codec.encode(name, value));
                tracked.add(name);
            }
            return Optional.ofNullable(value);
        } catch (IOException | ClassNotFoundException | RuntimeException e) {
            LOG.warn("ignoring the unreadable session attribute " + Arguments.quote(name) + ": " + Arguments.quote(e.toString()));
            return Optional.empty();
        }
    }

    Set<String> names() {
        Set<String> names = new HashSet<>(stored.keySet());
        names.addAll(tracked);
        names.removeIf(name -> get(name) == null);
        return names;
    }

    void set(String name, @Nullable Object value) {
        values.put(name, Optional.ofNullable(value));
        tracked.add(name);
    }

    /** Returns the entries to write, with null for those to remove. */
    Map<String, @Nullable Object> changes() {
        Map<String, @Nullable Object> changes = new HashMap<>();
        for (String name : tracked) {
            Object value = get(name);
            Object entry = value == null ? null : codec.encode(name, value);
            if (!Objects.equals(entry, stored.get(name))) {
                codec.checkReadable(name, entry);
                changes.put(name, entry);
            }
        }
        return changes;
    }

    void markStored(Map<String, @Nullable Object> changes) {
        changes.forEach((name, entry) -> stored.compute(name, (key, old) -> entry));
    }
}
