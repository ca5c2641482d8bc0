package io.tenure.config;

import java.util.Map;
import org.jspecify.annotations.Nullable;

/**
 * One version of a configuration set, with its inherited items and its overrides. It never changes.
 *
 * <p>{@code log.level} is the item with this name, or {@code level} in the object {@code log}. The getters return their fallback if the
 * item is missing or null. They accept strings such as {@code "8080"}, because sets from environment files have only strings. For other
 * types, they throw an {@link InvalidConfigException}.
 */
public interface Config {
    /** Returns the revision at which it was read, or 0 if it comes from a file. */
    long revision();

    /** Returns a copy of an item: a {@code String}, {@code Boolean}, {@code Number}, {@code List} or {@code Map}, or null. */
    @Nullable Object get(String item);

    /** Returns a string, or any other value as JSON. */
    String getString(String item, String fallback);

    /** Returns a whole number. It is never rounded or cut off. */
    int getInt(String item, int fallback);

    /** Like {@link #getInt}, with 64 bits. */
    long getLong(String item, long fallback);

    /** Returns a number. */
    double getDouble(String item, double fallback);

    /** Returns an item that is {@code true} or {@code false}. */
    boolean getBoolean(String item, boolean fallback);

    /** Returns a copy of all items, nested as they were published. */
    Map<String, @Nullable Object> items();

    /** Returns all items as JSON, which a library such as Jackson can bind to your classes. */
    String toJson();
}
