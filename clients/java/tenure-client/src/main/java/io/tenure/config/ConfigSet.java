package io.tenure.config;

import io.tenure.NotFoundException;
import io.tenure.internal.runtime.Blocking;
import java.nio.file.Path;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/**
 * The settings of an application, as {@code tenure config} shows them. A set is published as a whole, so readers never see half of a
 * change. Its item {@code extends} names a set from which it inherits. {@code tenure role allow --config} grants the permissions.
 *
 * <pre>{@code
 * ConfigSet shop = tenure.config("shop");
 * shop.by("ann", "more orders").put("workers", 8);
 * shop.follow().onChange(config -> resize(config.getInt("workers", 4)));
 * }</pre>
 *
 * <p>Values are strings, numbers, booleans, collections, and maps with string keys. A number that 64 bits cannot hold becomes a string. A
 * set has at most 512 KiB as JSON, and 100 levels. Each change creates the set if necessary, and returns the number of its version in the
 * history. A change without an effect adds no version, and returns the number of the newest one.
 */
public interface ConfigSet {
    /** Returns the name. */
    String name();

    /**
     * Reads the set once.
     *
     * @throws NotFoundException if it does not exist
     * @throws InvalidConfigException if it is damaged
     */
    default Config read() {
        return Blocking.join(readAsync());
    }

    /** Like {@link #read}, without blocking. */
    CompletableFuture<Config> readAsync();

    /** Like {@link #read}, and keeps the result up to date until it is closed. */
    default ConfigReader follow() {
        return Blocking.join(followAsync());
    }

    /**
     * Like {@link #follow()}, and saves each version in a file before the program sees it. If the cluster does not answer or refuses the
     * read, the reader starts with this file. Only the owner can read a new file. Errors of saving are logged.
     */
    default ConfigReader follow(Path file) {
        return Blocking.join(followAsync(file));
    }

    /** Like {@link #follow()}, without blocking. */
    CompletableFuture<ConfigReader> followAsync();

    /** Like {@link #follow(Path)}, without blocking. */
    CompletableFuture<ConfigReader> followAsync(Path file);

    /** Returns this set with an author and a note for its history, of up to 256 and 4096 bytes. The default is the client's holder. */
    ConfigSet by(String author, String note);

    /** Replaces all items of the set itself. This also repairs a damaged set. */
    default long publish(Map<String, ?> items) {
        return Blocking.join(publishAsync(items));
    }

    /** Like {@link #publish}, without blocking. */
    CompletableFuture<Long> publishAsync(Map<String, ?> items);

    /** Changes several items at once, and keeps the others. Null removes an item. A map changes only the items that it names. */
    default long patch(Map<String, ?> changes) {
        return Blocking.join(patchAsync(changes));
    }

    /** Like {@link #patch}, without blocking. */
    CompletableFuture<Long> patchAsync(Map<String, ?> changes);

    /** Replaces one item. */
    default long put(String item, Object value) {
        return Blocking.join(putAsync(item, value));
    }

    /** Like {@link #put}, without blocking. */
    CompletableFuture<Long> putAsync(String item, Object value);

    /**
     * Computes a {@link #patch} from the items of the set itself, without inherited items and overrides. If another client publishes in
     * between, the function is called again, so no change is lost.
     */
    default long update(Function<? super Config, ? extends Map<String, ?>> changes) {
        return Blocking.join(updateAsync(changes));
    }

    /** Like {@link #update}, without blocking. */
    CompletableFuture<Long> updateAsync(Function<? super Config, ? extends Map<String, ?>> changes);
}
