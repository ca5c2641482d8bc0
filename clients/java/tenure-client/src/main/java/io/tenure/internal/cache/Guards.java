package io.tenure.internal.cache;

import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.GrantSpec;
import io.tenure.internal.leases.HeldLease;
import io.tenure.v1.NewLease;
import java.util.concurrent.CompletableFuture;
import org.jspecify.annotations.Nullable;

/** The lease of one database transaction that changes {@link SharedCaches}. Its guards count as abandoned once the lease has ended. */
public final class Guards {
    /** Its TTL is how long a crash keeps the guarded keys out of the cache. */
    private static final GrantSpec WRITER = GrantSpec.of(NewLease.newBuilder().setTtlMs(10_000).setForget(true));

    private final Core core;
    private @Nullable CompletableFuture<HeldLease> lease;
    /** It is 0 before the first guard. */
    long writer;

    Guards(Core core) {
        this.core = core;
    }

    CompletableFuture<Void> grant() {
        if (lease == null || lease.isCompletedExceptionally()) {
            lease = core.grants.grant(WRITER);
        }
        return lease.thenAccept(granted -> writer = granted.id);
    }

    /** Any thread may call this. */
    public void release() {
        core.loop.execute(() -> {
            if (lease != null) {
                lease.thenAccept(granted -> core.grants.release(granted, ""));
            }
        });
    }
}
