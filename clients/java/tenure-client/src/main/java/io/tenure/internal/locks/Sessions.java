package io.tenure.internal.locks;

import static java.util.Objects.requireNonNull;
import static java.util.concurrent.CompletableFuture.completedFuture;

import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.GrantSpec;
import java.util.concurrent.CompletableFuture;
import org.jspecify.annotations.Nullable;

/** Provides the session for the locks of a client or of a lease. Any thread may ask for locks and elections. */
public final class Sessions {
    final Core core;
    final ThreadOwners owners;
    /** Is shared by all sessions of the client. */
    final NestedCalls nestedCalls;

    /** Describes the sessions that replace lost ones. It is null if the program has chosen the lease. */
    private final @Nullable GrantSpec grantSpec;
    private @Nullable CompletableFuture<Session> latest;

    public Sessions(Core core, GrantSpec grantSpec) {
        this.core = core;
        this.grantSpec = grantSpec;
        owners = new ThreadOwners(core.loop);
        nestedCalls = new NestedCalls(core.loop);
        core.loop.onRepair(() -> {
            latest = null;
            owners.check();
        });
    }

    Sessions(Session only, NestedCalls nestedCalls) {
        this.nestedCalls = nestedCalls;
        core = only.core;
        grantSpec = null;
        owners = new ThreadOwners(core.loop);
        latest = completedFuture(only);
    }

    boolean replacesLost() {
        return grantSpec != null;
    }

    CompletableFuture<Session> current() {
        if (grantSpec != null && (latest == null || isUseless(latest))) {
            latest = core.grants.grant(grantSpec).thenApply(lease -> new Session(core, lease));
        }
        return requireNonNull(latest);
    }

    private static boolean isUseless(CompletableFuture<Session> session) {
        return session.isDone() && (session.isCompletedExceptionally() || !takesCallers(session.join()));
    }

    /** A session that refuses children is still renewed, for the locks that it has. */
    private static boolean takesCallers(Session session) {
        return session.lease.hold.isHeld() && !session.refusesChildren;
    }
}
