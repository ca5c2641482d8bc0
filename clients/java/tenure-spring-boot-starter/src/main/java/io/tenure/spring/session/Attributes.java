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

/** The attributes of a session, as one request sees them. It decodes them when they are used, and knows which ones were changed. */
final class Attributes {
    private static final Log LOG = LogFactory.getLog(Attributes.class);

    private final AttributeCodec codec;
    /** The entries as this request has read or written them. */
    private final Map<String, Object> stored = new ConcurrentHashMap<>();
    private final Map<String, Optional<Object>> values = new ConcurrentHashMap<>();
    private final Set<String> assigned = ConcurrentHashMap.newKeySet();

    Attributes(AttributeCodec codec, Map<String, @Nullable Object> data) {
        this.codec = codec;
        markStored(data);
    }

    @Nullable Object get(String name) {
        if (!values.containsKey(name)) {
            values.putIfAbsent(name, decode(name));
        }
        return values.getOrDefault(name, Optional.empty()).orElse(null);
    }

    /** An upgrade can change a class. An error would then lock the visitor out, even from the login page. */
    private Optional<Object> decode(String name) {
        try {
            return Optional.ofNullable(codec.decode(stored.get(name)));
        } catch (IOException | ClassNotFoundException | RuntimeException e) {
            LOG.warn("ignoring the unreadable session attribute " + Arguments.quote(name) + ": " + Arguments.quote(e.toString()));
            return Optional.empty();
        }
    }

    Set<String> names() {
        Set<String> names = new HashSet<>(stored.keySet());
        names.addAll(assigned);
        names.removeIf(name -> get(name) == null);
        return names;
    }

    void set(String name, @Nullable Object value) {
        values.put(name, Optional.ofNullable(value));
        assigned.add(name);
    }

    /** Returns the entries to write, with null for those to remove. */
    Map<String, @Nullable Object> changes() {
        Map<String, @Nullable Object> changes = new HashMap<>();
        for (String name : assigned) {
            Object value = get(name);
            Object entry = value == null ? null : codec.encode(name, value);
            if (!Objects.equals(entry, stored.get(name))) {
                changes.put(name, entry);
            }
        }
        return changes;
    }

    void markStored(Map<String, @Nullable Object> changes) {
        changes.forEach((name, entry) -> stored.compute(name, (key, old) -> entry));
    }
}
