package io.tenure;

import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Blocking;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/**
 * The calls of {@link Tenure} for keys. Reads are linearizable. Each write is applied at most once, and on Tenure it survives the loss of a
 * member. If no member answers it in time, it fails with an {@link UnknownOutcomeException}.
 */
public interface Keys {
    /** Returns a key, or null if it does not exist. */
    default @Nullable KeyValue get(String key) {
        return Blocking.join(getAsync(key));
    }

    /** Like {@link #get}, without blocking. */
    CompletableFuture<@Nullable KeyValue> getAsync(String key);

    /** Returns the keys with a prefix in their order, as of one revision. */
    default List<KeyValue> list(String prefix) {
        return Blocking.join(listAsync(prefix));
    }

    /** Like {@link #list}, without blocking. */
    CompletableFuture<List<KeyValue>> listAsync(String prefix);

    /** Writes a key that does not expire, and returns the revision. */
    default long put(String key, byte[] value) {
        return Blocking.join(putAsync(key, value));
    }

    /** Like {@link #put(String, byte[])}, with a value in UTF-8. */
    default long put(String key, String value) {
        return put(key, Arguments.utf8(value));
    }

    /** Writes a key that outlives the program, and expires after the TTL. Returns the revision. */
    default long put(String key, byte[] value, Duration ttl) {
        return Blocking.join(putAsync(key, value, ttl));
    }

    /** Like {@link #put(String, byte[], Duration)}, with a value in UTF-8. */
    default long put(String key, String value, Duration ttl) {
        return put(key, Arguments.utf8(value), ttl);
    }

    /** Like {@link #put(String, byte[])}, without blocking. */
    CompletableFuture<Long> putAsync(String key, byte[] value);

    /** Like {@link #put(String, byte[], Duration)}, without blocking. */
    CompletableFuture<Long> putAsync(String key, byte[] value, Duration ttl);

    /** Deletes a key, and returns whether it existed. */
    default boolean delete(String key) {
        return Blocking.join(deleteAsync(key));
    }

    /** Like {@link #delete}, without blocking. */
    CompletableFuture<Boolean> deleteAsync(String key);

    /** Starts a transaction. */
    Txn txn();

    /** Reports all later changes of the keys with a prefix. */
    default Watch watch(String prefix, Consumer<? super KeyEvent> listener) {
        return watch(prefix, 0, listener);
    }

    /** Reports the changes after a revision, such as that of a {@link TxnResult}. 0 means the current one. */
    default Watch watch(String prefix, long afterRevision, Consumer<? super KeyEvent> listener) {
        return Blocking.join(watchAsync(prefix, afterRevision, listener));
    }

    /** Like {@link #watch(String, long, Consumer)}, without blocking. */
    CompletableFuture<Watch> watchAsync(String prefix, long afterRevision, Consumer<? super KeyEvent> listener);
}
