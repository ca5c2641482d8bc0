package io.tenure.internal.locks;

import com.google.protobuf.ByteString;
import io.tenure.Leadership;
import io.tenure.NotFoundException;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.RequestOp;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Futures;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/** A handle for the lock of an election. */
final class LeadershipHandle extends LockHandle implements Leadership {
    private final Claim claim;

    LeadershipHandle(Acquisition acquisition) {
        super(acquisition);
        claim = acquisition.claim();
    }

    @Override
    public CompletableFuture<Void> proclaimAsync(String value) {
        RequestOp put = Ops.put(claim.keys.get(0), Arguments.claimValue(value), claim.owner.id);
        return loop.submit(() -> write(put));
    }

    @Override
    public CompletableFuture<Void> chooseNextAsync(String value) {
        ByteString candidate = Arguments.claimValue(value);
        return loop.submit(cancelled -> choose(candidate, 0, cancelled), done -> {});
    }

    /** The waiters already know the successor with the token {@code told}. */
    private CompletableFuture<Void> choose(ByteString candidate, long told, CompletableFuture<Void> cancelled) {
        check();
        ByteString name = claim.spec.name();
        return claim.ifClaimExists(Collections.singletonList(Queues.readLatest(name, 0, 0))).thenCompose(queue -> {
            List<KeyValue> waiters = new ArrayList<>(Ops.found(queue, 0));
            waiters.removeIf(kv -> kv.getCreateRevision() <= token() || !Queues.isClaim(name, kv));
            Collections.reverse(waiters);
            long chosen = waiters.stream().filter(kv -> kv.getValue().equals(candidate)).mapToLong(KeyValue::getCreateRevision).findFirst()
                    .orElseThrow(() -> new NotFoundException("no candidate with the value " + Arguments.quote(candidate) + " is waiting"));
            if (chosen == waiters.get(0).getCreateRevision() || cancelled.isDone()) {
                return write(Ops.delete(KeyRange.of(Queues.successorKey(name))));
            }
            // The first waiter watches the key of the leader. When it leaves, the next one sees that key, and so on.
            CompletableFuture<Void> step = chosen == told ? change(queue.getHeader().getRevision(), cancelled)
                    : write(Ops.put(Queues.successorKey(name), Queues.number(chosen), claim.owner.id), Ops.touch(claim.keys.get(0)));
            return step.thenCompose(done -> choose(candidate, chosen, cancelled));
        });
    }

    private CompletableFuture<Void> change(long revision, CompletableFuture<Void> cancelled) {
        CompletableFuture<Void> changed = new CompletableFuture<>();
        claim.core.watches.signal(Queues.keyRange(claim.spec.name()), claim.owner.clusterId, revision, event -> true, changed);
        hold.untilEnd(changed, () -> changed.complete(null));
        Futures.forward(cancelled, changed);
        return changed;
    }

    private CompletableFuture<Void> write(RequestOp... ops) {
        check();
        return Futures.withoutValue(claim.commit(Ops.all(ops)));
    }
}
