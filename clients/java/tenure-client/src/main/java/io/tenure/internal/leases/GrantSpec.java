package io.tenure.internal.leases;

import io.tenure.v1.NewLease;
import org.jspecify.annotations.Nullable;

/** A new lease: the request for the server, and what only the client needs. It is immutable. */
public final class GrantSpec {
    public final NewLease request;
    /** The limits of an adaptive TTL, or 0. */
    final long ttlMin;
    final long ttlMax;
    final @Nullable WitnessRequest witness;

    public GrantSpec(NewLease request, long ttlMin, long ttlMax) {
        this(request, ttlMin, ttlMax, null);
    }

    private GrantSpec(NewLease request, long ttlMin, long ttlMax, @Nullable WitnessRequest witness) {
        this.request = request;
        this.witness = witness;
        this.ttlMin = ttlMin;
        this.ttlMax = ttlMax;
    }

    public static GrantSpec of(NewLease.Builder request) {
        return new GrantSpec(request.build(), 0, 0);
    }

    public GrantSpec with(NewLease.Builder changed) {
        return new GrantSpec(changed.build(), ttlMin, ttlMax, witness);
    }

    public GrantSpec witnessed(WitnessRequest witness) {
        return new GrantSpec(witness.addTo(request.toBuilder()).build(), ttlMin, ttlMax, witness);
    }

    public boolean adapts() {
        return ttlMax != 0;
    }
}
