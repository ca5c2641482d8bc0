package io.tenure.internal.locks;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static java.util.Objects.requireNonNull;
import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.ClosedException;
import io.tenure.Loss;
import io.tenure.PermissionException;
import io.tenure.Subscription;
import io.tenure.UnavailableException;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.HeldLease;
import io.tenure.internal.leases.Hold;
import io.tenure.internal.net.Errors;
import io.tenure.internal.net.PendingAttempts;
import io.tenure.internal.runtime.Futures;
import java.util.Collections;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.jspecify.annotations.Nullable;

/** One caller's pass through the queue of a lock: it enters the queue, waits, holds the lock, and leaves. */
final class Acquisition {
    /** How long a caller that has given up waits for its claim to be deleted. */
    private static final long CLEANUP_WAIT_MAX = 200 * MILLISECOND;

    final Core core;
    final Session session;
    final Hold hold;
    final LockSpec spec;
    /** Completes when the caller begins to leave the queue. */
    final CompletableFuture<Void> leaving = new CompletableFuture<>();
    /** The threads that are known to work under the lock. Any thread may use this. */
    final Queue<NestedCalls.Owner> owners = new ConcurrentLinkedQueue<>();
    /** When a lock with a limit is lost. */
    volatile long expiresAt;
    /** Makes a closing client wait for the holder. */
    volatile Subscription holder = () -> {};

    private final LocalQueues.QueueSlot slot;
    private @Nullable Claim claim;
    private CompletableFuture<?> entry = Futures.done();
    private @Nullable CompletableFuture<Boolean> left;

    Acquisition(Session session, LockSpec spec) {
        this.session = session;
        this.spec = spec;
        core = session.core;
        hold = session.lease.hold.newLock(spec.name());
        slot = session.localQueues.join(spec);
    }

    /** Call this only after the caller has entered the queue. */
    Claim claim() {
        return requireNonNull(claim);
    }

    boolean isQueued() {
        return claim != null && claim.token != 0 && hold.isHeld();
    }

    /** Any thread may call this. */
    void expireAt(long time) {
        expiresAt = time;
        hold.limit(time);
    }

    /** Says whether another caller of the session waits for this one's key, and so has no claim yet. */
    boolean hasLocalWaiters() {
        return slot.hasWaitersForKey();
    }

    /** Completes when the lock is held. After an error, it leaves the queue. */
    CompletableFuture<Acquisition> take(AcquireTimeout acquireTimeout) {
        session.add(this);
        CompletableFuture<Void> holds = new CompletableFuture<>();
        hold.untilEnd(holds, () -> holds.completeExceptionally(hold.error()));
        Futures.onFailure(holds, error -> hold.lose(Loss.Kind.RELEASED));
        acquireTimeout.exhausted.thenAccept(holds::completeExceptionally);
        noteContenders(acquireTimeout);
        CompletableFuture<QueuePosition> entered = slot.admission(hold, () -> noteContenders(acquireTimeout))
                .thenCompose(admitted -> enter(acquireTimeout));
        entry = entered;
        Futures.forward(entered.thenCompose(position -> {
            slot.entered(hold, position.blockers.isEmpty() ? claim().freePermitCount : 0);
            claim().guard();
            return new Wait(claim(), acquireTimeout, spec.isExclusive()).from(position);
        }), holds);
        return Futures.recover(holds.thenApply(done -> this), RuntimeException.class,
                error -> core.loop.atMost(CLEANUP_WAIT_MAX, leave()).thenCompose(done -> Futures.failed(error)));
    }

    /** Gives the held lock to the thread that has asked for it, unless the client is closing. */
    Acquisition handTo(Thread thread, NestedCalls nestedCalls) {
        try {
            holder = core.work.addHolder(hold, claim().owner, thread);
        } catch (ClosedException e) {
            leave();
            throw e;
        }
        hold.ended.thenRun(holder::close);
        nestedCalls.add(this, thread);
        return this;
    }

    private void noteContenders(AcquireTimeout acquireTimeout) {
        ByteString contested = slot.contestedName();
        if (contested != null && (spec.isExclusive() || !slot.mayUseChild)) {
            acquireTimeout.blocked(() -> Errors.heldBy("someone else", contested));
        }
    }

    private CompletableFuture<QueuePosition> enter(AcquireTimeout acquireTimeout) {
        noteContenders(acquireTimeout);
        return acquireTimeout.persist(hold::check, this::agreeOnPermits)
                .thenCompose(permits -> acquireTimeout.persist(hold::check, this::owner).thenCompose(owner -> {
                    claim = new Claim(core, owner, spec, hold, session.hasManyPendingEntries());
                    return acquireTimeout.persist(hold::check,
                            () -> claim().token != 0 ? claim().readPosition() : claim().enter(permits, acquireTimeout.isOver()));
                }));
    }

    private CompletableFuture<HeldLease> owner() {
        return Futures.recover(slot.owner(session.lease), PermissionException.class, denied -> {
            session.refusesChildren |= Errors.isDenied(denied);
            throw denied;
        });
    }

    /** Returns the number of permits for each name. */
    private CompletableFuture<List<Long>> agreeOnPermits() {
        if (!spec.isResizable()) {
            return completedFuture(Collections.nCopies(spec.names.size(), (long) spec.permits));
        }
        return Futures.values(spec.names.stream().map(name -> session.storedPermits.agree(name, spec.permits)));
    }

    /**
     * Deletes the claim, as soon as its entry has ended. The result is that of the first request, and false if someone else had deleted the
     * claim. After an error, it continues in the background.
     */
    CompletableFuture<Boolean> leave() {
        if (left == null) {
            CompletableFuture<Boolean> first = new CompletableFuture<>();
            left = first;
            hold.lose(Loss.Kind.RELEASED);
            Futures.always(entry, () -> deleteClaim(first));
            leaving.complete(null);
        }
        return left;
    }

    private void deleteClaim(CompletableFuture<Boolean> first) {
        slot.admitNext();
        Claim own = claim;
        if (own == null) {
            slot.leave(true);
            session.remove(this);
            first.complete(true);
            return;
        }
        if (!own.entries.isSettled() && own.owner.equals(session.lease)) {
            spec.names.forEach(name -> session.suspect(name, own.entries));
        }
        // A lost session can outlive its deadline by far, because leases do not age while the cluster is down.
        PendingAttempts deletions = new PendingAttempts();
        core.loop.retry(() -> own.leave(deletions), error -> {
            first.completeExceptionally(error);
            return error instanceof UnavailableException || session.lease.hold.isHeld();
        }).whenComplete((wasThere, error) -> {
            slot.leave(error == null && wasThere && own.entries.isSettled());
            session.remove(this);
            first.complete(wasThere);
        });
    }
}
