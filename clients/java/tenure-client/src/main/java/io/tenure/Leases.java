package io.tenure;

import io.tenure.internal.runtime.Blocking;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/** The calls of {@link Tenure} for leases. */
public interface Leases {
    /**
     * Grants a lease that renews itself.
     *
     * @throws LockTimeoutException if it has a resource that someone else holds
     */
    default Lease grant(LeaseSpec spec) {
        return Blocking.join(grantAsync(spec));
    }

    /** Like {@link #grant}, without blocking. */
    CompletableFuture<Lease> grantAsync(LeaseSpec spec);

    /** Like {@link #grant}, but waits for the resource as {@link DistributedLock#acquire(Duration)} does. */
    default Lease grantWhenFree(LeaseSpec spec, Duration timeout) throws InterruptedException {
        return Blocking.await(() -> grantWhenFreeAsync(spec, timeout));
    }

    /** Like {@link #grantWhenFree}, without blocking. */
    CompletableFuture<Lease> grantWhenFreeAsync(LeaseSpec spec, Duration timeout);

    /** Grants up to 10,000 leases in one request. If one is refused, the others are revoked, and the call fails. */
    default List<Lease> grantAll(List<LeaseSpec> specs) {
        return Blocking.join(grantAllAsync(specs));
    }

    /** Like {@link #grantAll}, without blocking. */
    CompletableFuture<List<Lease>> grantAllAsync(List<LeaseSpec> specs);

    /**
     * Grants a lease that this client neither renews nor revokes, so it outlives the program.
     *
     * @throws UnknownOutcomeException if the lease has keys or a resource, and no member has answered in time
     */
    default LeaseInfo grantDetached(LeaseSpec spec) {
        return Blocking.join(grantDetachedAsync(spec));
    }

    /** Like {@link #grantDetached}, without blocking. */
    CompletableFuture<LeaseInfo> grantDetachedAsync(LeaseSpec spec);

    /** Renews a detached lease once, with this TTL. Its remaining time never becomes shorter. Returns false if it has ended. */
    default boolean renew(long leaseId, Duration ttl) {
        return Blocking.join(renewAsync(leaseId, ttl));
    }

    /** Like {@link #renew}, without blocking. */
    CompletableFuture<Boolean> renewAsync(long leaseId, Duration ttl);

    /** Ends a detached lease as its holder. After an error, this continues in the background. */
    default void release(long leaseId) {
        Blocking.join(releaseAsync(leaseId));
    }

    /** Like {@link #release}, without blocking. */
    CompletableFuture<Void> releaseAsync(long leaseId);

    /** Revokes up to 10,000 leases of any holder, with their children. Leases that have already ended are no error. */
    default void revoke(String reason, long... leaseIds) {
        Blocking.join(revokeAsync(reason, leaseIds));
    }

    /** Like {@link #revoke}, without blocking. */
    CompletableFuture<Void> revokeAsync(String reason, long... leaseIds);

    /** Lists the matching leases of all clients. */
    default List<LeaseInfo> leases(LeaseFilter filter) {
        return Blocking.join(leasesAsync(filter));
    }

    /** Like {@link #leases}, without blocking. */
    CompletableFuture<List<LeaseInfo>> leasesAsync(LeaseFilter filter);

    /** Reports later changes of the leases that have a key with this prefix. An empty prefix selects all leases. */
    default Watch watchLeases(String keyPrefix, LeaseListener listener) {
        return Blocking.join(watchLeasesAsync(keyPrefix, listener));
    }

    /** Like {@link #watchLeases}, without blocking. */
    CompletableFuture<Watch> watchLeasesAsync(String keyPrefix, LeaseListener listener);
}
