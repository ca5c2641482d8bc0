package io.tenure.internal.leases;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static java.util.Objects.requireNonNull;

import io.tenure.Subscription;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import io.tenure.v1.KeepAliveRequest;
import java.util.concurrent.CompletableFuture;
import org.jspecify.annotations.Nullable;

/** A lease that this client holds, with the state of its renewals. */
public final class HeldLease {
    /** An adapted TTL is this many times as long as the slowest recent renewal. */
    private static final int DELAYS_PER_TTL = 6;

    public final long id;
    public final long clusterId;
    /** Without its keys. */
    public final GrantSpec grantSpec;
    public final Hold hold;
    /** The token for its resource, or 0. */
    public final long token;
    final @Nullable HeldLease parent;

    /** The TTL of the last answered request, and the remaining time in its answer. */
    volatile long ttl;
    long lastRemaining;
    long wantedTtl;
    /** Stays set after the first change of the TTL, because a member that hung can apply an older change at any time. */
    boolean setsTtl;
    CompletableFuture<Void> ttlChanged = Futures.done();
    /** The next renewal takes place at {@code due}, or from {@code early} on together with others. */
    long early;
    long due;
    /** Asks for another renewal right after the current one. */
    boolean isUrgent;
    /** Whether the planned renewal is a regular one: not urgent, and not a retry. */
    boolean isRegular;
    /** When the current renewal was first tried, or 0. */
    long renewingSince;

    /** Is set once the witness was asked. Closing it cancels the request. */
    @Nullable Subscription witnessed;
    boolean hasReleaseToken;

    private long slowest;
    private long margin;

    HeldLease(Loop loop, GrantSpec grantSpec, @Nullable HeldLease parent, long clusterId, long ttl, long token) {
        this.grantSpec = grantSpec.with(grantSpec.request.toBuilder().clearKeys());
        this.parent = parent;
        this.clusterId = clusterId;
        this.token = token;
        id = grantSpec.request.getId();
        hold = Hold.ofLease(loop, id, parent == null ? null : parent.hold);
        wantedTtl = ttl;
        slowest = ttl / DELAYS_PER_TTL;
    }

    /** Any thread may call this. */
    public long ttl() {
        return ttl;
    }

    void cancelWitnessRequest() {
        if (witnessed != null) {
            witnessed.close();
        }
    }

    /** Says whether it is a child without a TTL. */
    public boolean follows() {
        return grantSpec.request.getTtlMs() == 0;
    }

    /** Returns the lease whose renewals keep this one alive. */
    HeldLease renewed() {
        return follows() ? requireNonNull(parent).renewed() : this;
    }

    /** Returns its next renewal without the ID. Leases with equal parameters can share a message. */
    KeepAliveRequest renewalParams() {
        long millis = wantedTtl / MILLISECOND;
        return KeepAliveRequest.newBuilder()
                .setSecret(grantSpec.request.getSecret()).setExpectedTtlMs(millis).setTtlMs(setsTtl ? millis : 0).build();
    }

    /** Applies the answer to a grant or renewal with this TTL. */
    void extend(long answeredTtl, long sent, long remaining) {
        if (answeredTtl != ttl) {
            ttl = answeredTtl;
            margin = Math.max(Math.min(ttl, remaining) / 3, 1);
        }
        lastRemaining = remaining;
        hold.extend(Clock.deadline(sent, remaining), margin);
        if (renewingSince != 0 && grantSpec.adapts()) {
            adapt(Clock.now() - renewingSince);
        }
        renewingSince = 0;
        isUrgent |= wantedTtl > ttl;
        if (wantedTtl == ttl) {
            ttlChanged.complete(null);
        }
    }

    private void adapt(long delay) {
        slowest = Math.max(delay, slowest - slowest / 8);
        long suitable = Math.min(Math.max(slowest * DELAYS_PER_TTL, grantSpec.ttlMin), grantSpec.ttlMax) / MILLISECOND * MILLISECOND;
        // A small change is not worth a log entry. The server's own delay is no reason to raise the TTL.
        boolean isClose = ttl - ttl / 4 <= suitable && suitable <= ttl + ttl / 4 + LeaseCalls.serverDelay(ttl) * DELAYS_PER_TTL;
        if (!isClose || ttl < grantSpec.ttlMin || ttl > grantSpec.ttlMax) {
            wantedTtl = suitable;
            setsTtl = true;
        }
    }
}
