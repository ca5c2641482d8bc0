package io.tenure;

import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Blocking;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;

/**
 * Builds a transaction. Its operations run atomically if all its conditions hold. Those after {@link #otherwise} run if one does not. It is
 * not thread-safe.
 */
public interface Txn {
    /** Requires that a key exists. */
    Txn ifPresent(String key);

    /** Requires that a key does not exist. */
    Txn ifAbsent(String key);

    /** Requires that a key has this value. */
    Txn ifValue(String key, byte[] value);

    /** Like {@link #ifValue(String, byte[])}, with a value in UTF-8. */
    default Txn ifValue(String key, String value) {
        return ifValue(key, Arguments.utf8(value));
    }

    /** Requires that a key was last changed in this revision. That of a missing key is 0. */
    Txn ifModRevision(String key, long revision);

    /** Requires that a lease of any holder is active, and has more than this time left. On etcd, this never holds. */
    Txn ifLeaseActive(long leaseId, Duration left);

    /** Writes a key that is deleted with a lease. With the ID 0, it has none. */
    Txn put(String key, byte[] value, long leaseId);

    /** Writes a key that does not expire. */
    default Txn put(String key, byte[] value) {
        return put(key, value, 0);
    }

    /** Like {@link #put(String, byte[], long)}, with a value in UTF-8. */
    default Txn put(String key, String value, long leaseId) {
        return put(key, Arguments.utf8(value), leaseId);
    }

    /** Like {@link #put(String, byte[])}, with a value in UTF-8. */
    default Txn put(String key, String value) {
        return put(key, value, 0);
    }

    /** Deletes a key. */
    Txn delete(String key);

    /** Deletes the keys with a prefix, which must not be empty. */
    Txn deletePrefix(String prefix);

    /** Reads a key. */
    Txn get(String key);

    /** Reads the keys with a prefix. */
    Txn list(String prefix);

    /** Makes the following operations run only if a condition does not hold. */
    Txn otherwise();

    /**
     * Sends the transaction.
     *
     * @throws UnknownOutcomeException if it writes, and got no answer
     */
    default TxnResult commit() {
        return Blocking.join(commitAsync());
    }

    /** Like {@link #commit}, without blocking. */
    CompletableFuture<TxnResult> commitAsync();
}
