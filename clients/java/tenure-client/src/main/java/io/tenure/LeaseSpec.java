package io.tenure;

import static io.tenure.internal.runtime.Clock.MILLISECOND;

import io.tenure.internal.leases.GrantSpec;
import io.tenure.internal.runtime.Arguments;
import io.tenure.v1.NewLease;
import java.time.Duration;

/** Describes a new lease. It is immutable: each method returns a changed copy. Times are rounded down to milliseconds. */
public final class LeaseSpec {
    final GrantSpec grantSpec;

    private LeaseSpec(GrantSpec grantSpec) {
        this.grantSpec = grantSpec;
    }

    /** Describes a lease that expires this long after its last renewal. The minimum is 100 ms. */
    public static LeaseSpec ttl(Duration ttl) {
        return new LeaseSpec(GrantSpec.of(NewLease.newBuilder().setTtlMs(Arguments.ttlMillis(ttl))));
    }

    /** Describes a child without a TTL. It needs no renewals, and ends with its parent, which the same client must hold. */
    public static LeaseSpec childOf(Lease parent) {
        return new LeaseSpec(GrantSpec.of(NewLease.newBuilder())).parent(parent);
    }

    /** Sets the name that people see in the lease table, of up to 256 bytes. The default is that of the client. */
    public LeaseSpec holder(String holder) {
        return with(edit().setHolder(Arguments.shortText("holder", holder)));
    }

    /** Makes the lease end with another one. */
    public LeaseSpec parent(Lease parent) {
        return parent(Arguments.present("parent", parent).id());
    }

    /** Makes the lease end with another one, which any client may hold. */
    public LeaseSpec parent(long leaseId) {
        return with(edit().setParent(leaseId));
    }

    /**
     * Keeps the lease and its keys for this time after its TTL. The holder still loses it at its deadline, but the client keeps renewing
     * it until it is closed or has ended. {@link Lease#recover} returns the renewed lease.
     */
    public LeaseSpec grace(Duration grace) {
        Arguments.require(grantSpec.request.getTtlMs() > 0, "a grace period needs a TTL; use LeaseSpec.ttl with parent");
        return with(edit().setGraceMs(Arguments.nanos("grace period", grace) / MILLISECOND));
    }

    /** Ends the lease this long after its grant, even if it is renewed. */
    public LeaseSpec lifetime(Duration lifetime) {
        Arguments.require(grantSpec.request.getTtlMs() > 0, "a lifetime needs a TTL; use LeaseSpec.ttl with parent");
        return with(edit().setLifetimeMs(Arguments.positiveNanos("lifetime", lifetime) / MILLISECOND));
    }

    /** Grants the lease on a name that only one lease holds at a time. It has the same queue as the lock of this name. */
    public LeaseSpec resource(String name) {
        return resource(name, "");
    }

    /** Like {@link #resource(String)}, and stores a value in the claim. */
    public LeaseSpec resource(String name, String value) {
        return with(edit().setResource(Arguments.lockName(name)).setValue(Arguments.claimValue(value)).setOnlyIfFree(true));
    }

    /** Lets {@link Leases#grantDetached} queue for the resource if it is held, instead of failing. Call it after {@link #resource}. */
    public LeaseSpec queued() {
        Arguments.require(!grantSpec.request.getResource().isEmpty(), "set the resource before queued()");
        return with(edit().setOnlyIfFree(false));
    }

    /** Writes a key with the grant. It is deleted with the lease. */
    public LeaseSpec key(String key, byte[] value) {
        return with(edit().addKeys(io.tenure.v1.KeyValue.newBuilder().setKey(Arguments.key(key)).setValue(Arguments.value(value))));
    }

    /** Like {@link #key(String, byte[])}, with a value in UTF-8. */
    public LeaseSpec key(String key, String value) {
        return key(key, Arguments.utf8(value));
    }

    /** Lets only this user and the role {@code root} renew the lease, revoke it, and attach keys. It needs authentication. */
    public LeaseSpec reserved() {
        return with(edit().setReserved(true));
    }

    /** Lets only programs with the {@link Lease#secret} renew the lease, also without authentication. */
    public LeaseSpec holderOnly() {
        return with(edit().setHolderOnly(true));
    }

    /** Like {@link #holderOnly()}, with a secret of your choice: random text of 16 to 256 bytes. */
    public LeaseSpec holderOnly(String secret) {
        Arguments.require(Arguments.utf8(Arguments.shortText("secret", secret)).length >= 16, "the secret needs at least 16 bytes");
        return with(edit().setHolderOnly(true).setSecret(secret));
    }

    /** Lets the TTL follow the delays of renewals. The minimum should be three times the longest sudden delay that you expect. */
    public LeaseSpec adapt(Duration min, Duration max) {
        Arguments.require(grantSpec.request.getTtlMs() > 0, "a child without a TTL cannot adapt it");
        long shortest = Arguments.ttlMillis(min) * MILLISECOND;
        long longest = Arguments.ttlMillis(max) * MILLISECOND;
        Arguments.require(shortest <= longest, "the minimum TTL " + min + " is above the maximum " + max);
        return new LeaseSpec(new GrantSpec(grantSpec.request, shortest, longest));
    }

    /** Does not keep the lease in the table after it ends. Use it for many short leases, which would push out all others. */
    public LeaseSpec forget() {
        return with(edit().setForget(true));
    }

    private NewLease.Builder edit() {
        return grantSpec.request.toBuilder();
    }

    private LeaseSpec with(NewLease.Builder request) {
        return new LeaseSpec(grantSpec.with(request));
    }
}
