package io.tenure.internal.locks;

import com.google.protobuf.ByteString;
import io.tenure.LockTimeoutException;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.TxnRequest;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Futures;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/**
 * Makes a held shared claim or permit exclusive, if it is the only holder. It never waits: two readers would wait for each other.
 *
 * <p>It overwrites the value of the claim, which keeps its place before all waiters. That is safe only while no later claim can hold the
 * lock. So the transaction checks that the claim is still the last one, or that a claim of another kind still waits right behind it.
 */
final class Upgrade {
    /** If the queue changes this often between the read and the write, the lock counts as contended. */
    private static final int ATTEMPTS_MAX = 5;

    private Upgrade() {}

    static CompletableFuture<Void> run(Claim claim, ByteString name) {
        claim.mayHideOtherHolders.set(true);
        return attempt(claim, name, ATTEMPTS_MAX);
    }

    private static CompletableFuture<Void> attempt(Claim claim, ByteString name, int attemptsLeft) {
        return claim.ifClaimExists(Collections.singletonList(Queues.readLatest(name, 0, 0))).thenCompose(response -> {
            List<KeyValue> queue = Queues.claimsIn(name, response.getResponses(0).getResponseRange());
            KeyValue first = queue.get(0);
            KeyValue next = queue.size() > 1 ? queue.get(1) : null;
            boolean isFirst = first.getCreateRevision() == claim.token;
            if (isFirst && first.getValue().isEmpty()) {
                // An attempt without an answer has succeeded.
                return Futures.done();
            } else if (!isFirst || (next != null && next.getValue().equals(first.getValue())) || attemptsLeft == 0) {
                throw new LockTimeoutException(
                        "cannot upgrade the lock " + Arguments.quote(name) + ", because someone else shares it; unlock it, and try again");
            }
            TxnRequest write = TxnRequest.newBuilder()
                    .addCompare(next == null ? Ops.noneCreatedAfter(Queues.keyRange(name), response.getHeader().getRevision())
                            : Ops.modifiedAt(next.getKey(), next.getModRevision()))
                    .addSuccess(Ops.put(first.getKey(), ByteString.EMPTY, claim.owner.id))
                    .build();
            return claim.ifClaimExists(Collections.singletonList(Ops.nested(write)))
                    .thenCompose(written -> Ops.unnest(written).getSucceeded() ? Futures.done() : attempt(claim, name, attemptsLeft - 1));
        });
    }
}
