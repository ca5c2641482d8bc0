package io.tenure.cache;

import io.tenure.KeyValue;
import io.tenure.internal.runtime.Blocking;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/**
 * Keys in the memory of this program, which a watch keeps up to date. It is thread-safe, and answers hits on the calling thread. All keys
 * in its calls include its prefix.
 */
public interface Cache extends AutoCloseable {
    /** Returns a key, or null if it does not exist or is being filled. */
    default @Nullable KeyValue get(String key) {
        return Blocking.join(getAsync(key));
    }

    /** Like {@link #get}, without blocking. */
    CompletableFuture<@Nullable KeyValue> getAsync(String key);

    /** Returns all keys; see {@link #list(String)}. */
    default List<KeyValue> list() {
        return list(prefix());
    }

    /** Returns the keys with a prefix in their order, as of one revision. A cache of single keys asks the cluster. */
    default List<KeyValue> list(String prefix) {
        return Blocking.join(listAsync(prefix));
    }

    /** Like {@link #list(String)}, without blocking. */
    CompletableFuture<List<KeyValue>> listAsync(String prefix);

    /**
     * Returns the value of a key. If it is missing, one caller in the cluster runs its loader on its own thread, and stores the result for
     * the TTL. The others wait, so a loader must not ask for its own key.
     *
     * <p>If the key is written or deleted meanwhile, the result is not stored. Its caller gets the new value, or the result if
     * there is none.
     * If the loader throws, its caller gets the exception, and another one takes over. After a crash, that takes 5 s.
     *
     * @throws io.tenure.StoreFullException if the key is missing and the cluster is out of space
     */
    default byte[] getOrFill(String key, Duration ttl, Supplier<byte[]> loader) throws InterruptedException {
        return CallerThread.await(executor -> getOrFillAsync(key, ttl, loader, executor));
    }

    /** Like {@link #getOrFill}, without blocking. The loader runs on the executor. After a cancellation, another caller takes over. */
    CompletableFuture<byte[]> getOrFillAsync(String key, Duration ttl, Supplier<byte[]> loader, Executor executor);

    /** Returns the prefix of its keys. */
    String prefix();

    /** Returns how old the copy may be. For a strict cache, that is zero. */
    Duration age();

    /** Returns how many keys are in memory. */
    int cachedCount();

    /** Stops the updates, and releases the lease of a strict cache. Reads then fail. Closing the client also closes its caches. */
    @Override
    default void close() {
        Blocking.join(closeAsync());
    }

    /** Like {@link #close}, without blocking. */
    CompletableFuture<Void> closeAsync();
}
