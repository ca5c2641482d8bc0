package io.tenure.internal.leases;

import io.tenure.v1.NewLease;

/** A new lease: the request for the server, and what only the client needs. It is immutable. */
public final class GrantSpec {
    public final NewLease request;
    /** The limits of an adaptive TTL, or 0. */
    final long ttlMin;
    final long ttlMax;

    public GrantSpec(NewLease request, long ttlMin, long ttlMax) {
        this.request = request;
        this.ttlMin = ttlMin;
        this.ttlMax = ttlMax;
    }

    public static GrantSpec of(NewLease.Builder request) {
        return new GrantSpec(request.build(), 0, 0);
    }

    public GrantSpec with(NewLease.Builder changed) {
        return new GrantSpec(changed.build(), ttlMin, ttlMax);
    }

    public boolean adapts() {
        return ttlMax != 0;
    }
}
