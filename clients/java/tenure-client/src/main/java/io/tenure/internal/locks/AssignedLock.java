package io.tenure.internal.locks;

import com.google.protobuf.ByteString;
import io.tenure.etcd.TxnRequest;
import io.tenure.etcd.TxnResponse;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.HeldLease;
import io.tenure.internal.leases.Hold;
import java.util.concurrent.CompletableFuture;

/** A handle for a lock that the cluster has taken for a lease: the slot of a pool. It neither watches its claim nor deletes it. */
public abstract class AssignedLock extends Handle {
    private final Claim claim;

    /** Runs on the loop. */
    protected AssignedLock(Core core, HeldLease owner, ByteString name, long token) {
        super(core, owner.hold.newLock(name));
        claim = new Claim(core, owner, new LockSpec(name, ByteString.EMPTY), hold, false);
        claim.token = token;
    }

    public long token() {
        return claim.token;
    }

    protected Hold hold() {
        return hold;
    }

    @Override
    CompletableFuture<TxnResponse> commit(TxnRequest txn) {
        return claim.commit(txn);
    }
}
