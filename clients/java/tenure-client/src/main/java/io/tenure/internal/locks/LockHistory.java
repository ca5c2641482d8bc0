package io.tenure.internal.locks;

import static io.tenure.internal.runtime.Clock.SECOND;
import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.HeldLock;
import io.tenure.TenureException;
import io.tenure.etcd.Event;
import io.tenure.internal.keys.Watches;
import io.tenure.internal.runtime.Blocking;
import io.tenure.internal.runtime.Futures;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import org.jspecify.annotations.Nullable;

/**
 * Tells the owner of a copy of some data whether someone else has held a lock since the copy was read. One thread at a time may use it.
 *
 * <p>The claim of such a holder was either still in the queue when the owner's claim entered, or was deleted before. A watch replays these
 * deletions from the cluster's history. Threads of one client use the same keys, so only tokens identify claims.
 */
public final class LockHistory {
    private static final long REPLAY_TIMEOUT = SECOND;
    /** Forgetting is safe: the owner's earlier claims then count as someone else's. */
    private static final int NAMES_MAX = 100_000;

    /** The owner's last claim for each name. The copy has the changes of all holders before it. */
    private final Map<ByteString, OwnClaim> ownClaims = new HashMap<>();
    /** The revisions of another session may belong to another cluster, or to restored data. */
    private @Nullable Session session;
    /** The whole copy was read after this revision. */
    private long readRevision;

    /** Notes that the owner has read the whole copy under this lock. */
    public void recordRead(HeldLock held) {
        for (LockHandle part : CombinedLock.partsOf(held)) {
            if (!part.acquisition.session.equals(session)) {
                session = part.acquisition.session;
                readRevision = 0;
                ownClaims.clear();
            }
            readRevision = Math.max(readRevision, part.token());
            remember(part);
        }
    }

    /** Returns true if certainly nobody else has held one of the lock's names since the last read. The lock then counts as the owner's. */
    public boolean confirmNoOtherHolder(HeldLock held) {
        List<LockHandle> parts = CombinedLock.partsOf(held);
        List<CompletableFuture<Boolean>> answers = new ArrayList<>();
        parts.forEach(part -> part.acquisition.spec.names.forEach(name -> answers.add(hadNoOtherHolder(part.acquisition, name))));
        boolean isConfirmed = answers.stream().allMatch(Blocking::join);
        if (isConfirmed) {
            parts.forEach(this::remember);
        }
        return isConfirmed;
    }

    private void remember(LockHandle part) {
        if (ownClaims.size() >= NAMES_MAX) {
            ownClaims.clear();
        }
        OwnClaim own = new OwnClaim(part.acquisition.claim());
        part.acquisition.spec.names.forEach(name -> ownClaims.put(name, own));
    }

    private CompletableFuture<Boolean> hadNoOtherHolder(Acquisition acquisition, ByteString name) {
        Claim claim = acquisition.claim();
        OwnClaim own = ownClaims.get(name);
        long ownToken = own == null || own.mayHideOtherHolders.get() ? 0 : own.token;
        long since = Math.max(readRevision, ownToken);
        if (!acquisition.session.equals(session) || claim.mayHideOtherHolders.get()) {
            return completedFuture(false);
        } else if (claim.token == ownToken) {
            // The owner has held this name since its last call.
            return completedFuture(true);
        } else if (!claim.enteredAlone || claim.token <= since) {
            return completedFuture(false);
        }
        return claim.core.loop.submit(() -> replay(claim, name, since, ownToken));
    }

    /** Returns true if the watch reaches the claim's entry, and finds no deleted claim except the one with the own token. */
    private static CompletableFuture<Boolean> replay(Claim claim, ByteString name, long since, long ownToken) {
        CompletableFuture<Boolean> answer = new CompletableFuture<>();
        claim.core.loop.unless(answer, REPLAY_TIMEOUT, () -> answer.complete(false));
        // It starts one revision early, because a compaction at its first revision could hide a deletion there.
        Futures.always(answer, claim.core.watches.add(Queues.keyRange(name), claim.owner.clusterId, since - 1, new Watches.Listener() {
            @Override
            public void changed(List<Event> events, long revision) {
                if (events.stream().anyMatch(event -> deletesOtherClaim(event, name, ownToken))) {
                    answer.complete(false);
                } else if (revision >= claim.token) {
                    answer.complete(true);
                }
            }

            @Override
            public void failed(TenureException error) {
                answer.complete(false);
            }

            @Override
            public boolean needsPreviousValues() {
                return true;
            }
        })::close);
        return answer;
    }

    private static boolean deletesOtherClaim(Event event, ByteString name, long ownToken) {
        return event.getType() == Event.EventType.DELETE
                && (!event.hasPrevKv() || (Queues.isClaim(name, event.getPrevKv()) && event.getPrevKv().getCreateRevision() != ownToken));
    }

    /** Does not keep the claim, because the callbacks of its hold can refer to the owner. */
    private static final class OwnClaim {
        final long token;
        final AtomicBoolean mayHideOtherHolders;

        OwnClaim(Claim claim) {
            token = claim.token;
            mayHideOtherHolders = claim.mayHideOtherHolders;
        }
    }
}
