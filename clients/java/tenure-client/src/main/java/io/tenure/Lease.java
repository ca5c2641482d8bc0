package io.tenure;

import io.tenure.internal.runtime.Blocking;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import org.jspecify.annotations.Nullable;

/** A lease that the client renews until it is lost or closed. It can also be the session for locks and elections. */
public interface Lease extends Held, AutoCloseable {
    /** Returns the ID. Commands and logs show it in hex. */
    long id();

    /** Returns the TTL of the last answered renewal, or of the grant. It is zero for a child without a TTL. */
    Duration ttl();

    /** Returns the fencing token for the resource of this lease, or 0 if it has none. */
    long token();

    /** Returns the secret of a holder-only lease, or null. Pass it to child processes in {@code TENURE_LEASE_SECRET}. Never log it. */
    @Nullable String secret();

    /** Returns a lock that uses this lease instead of the session of the client, and is lost with it. */
    DistributedLock lock(String name);

    /** Returns an election that uses this lease instead of the session of the client. */
    Election election(String name);

    /** Renews the lease with another TTL. The remaining time never becomes shorter. After an error, later renewals make the change. */
    default void setTtl(Duration ttl) {
        Blocking.join(setTtlAsync(ttl));
    }

    /** Like {@link #setTtl}, without blocking. */
    CompletableFuture<Void> setTtlAsync(Duration ttl);

    /**
     * Waits until this lease is lost, and the client has renewed it in its {@linkplain LeaseSpec#grace grace period}. The result has the
     * same ID and keys. This handle, its children and its locks stay lost.
     *
     * @throws LeaseLostException if the lease has ended
     */
    default Lease recover() throws InterruptedException {
        return Blocking.await(this::recoverAsync);
    }

    /** Like {@link #recover}, without blocking. */
    CompletableFuture<Lease> recoverAsync();

    /** Asks the cluster why the lease ended. It returns null if the cluster knows of no end, as right after the holder's deadline. */
    default LeaseInfo.@Nullable End end() {
        return Blocking.join(endAsync());
    }

    /** Like {@link #end}, without blocking. */
    CompletableFuture<LeaseInfo.@Nullable End> endAsync();

    /** Ends the lease with its children, keys and locks. People see the reason. After an error, this continues in the background. */
    default void revoke(String reason) {
        Blocking.join(revokeAsync(reason));
    }

    /** Like {@link #revoke}, without blocking. */
    CompletableFuture<Void> revokeAsync(String reason);

    /** Like {@link #revoke}, but without a reason, and it throws nothing. */
    @Override
    void close();
}
