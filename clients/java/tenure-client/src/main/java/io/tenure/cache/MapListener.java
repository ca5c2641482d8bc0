package io.tenure.cache;

import org.jspecify.annotations.Nullable;

/**
 * Gets the changes of a map, from all clients.
 *
 * @param <V> the type of the values
 */
@FunctionalInterface
public interface MapListener<V> {
    /** Gets the new value of an entry, or null if it was removed or has expired. */
    void changed(String key, @Nullable V value);
}
