package io.tenure.internal.locks;

import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.HeldLease;
import io.tenure.internal.leases.Hold;
import io.tenure.internal.leases.LeaseOrder;
import io.tenure.v1.NewLease;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Deque;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/**
 * Shares the keys of one session among its callers. A lease has one key per name. While that is in use, other callers enter with the keys
 * of child leases, so each has its own place in the queue. Callers with a common name enter one after another, in the order of their calls.
 */
final class Lines {
    /** Callers that take turns with a lock reuse their children, which saves two writes for each turn. */
    private static final int SPARE_CHILDREN_MAX = 16;

    private final Core core;
    /** Has only the names that are in use. */
    private final Map<ByteString, Line> lines = new HashMap<>();
    private boolean takesTurns;

    Lines(Core core) {
        this.core = core;
    }

    /** Applies to later callers. Earlier ones are refused a child, and join again in their order. */
    void stopUsingChildren() {
        takesTurns = true;
    }

    Seat join(List<ByteString> names) {
        return new Seat(names.stream().map(name -> lines.computeIfAbsent(name, Line::new)).collect(Collectors.toList()));
    }

    /** Takes the session's key for a name without waiting, or returns null if it is in use. */
    @Nullable Seat tryTakeKey(ByteString name) {
        Seat seat = join(Collections.singletonList(name));
        if (seat.areKeysFree()) {
            seat.useKeys(true);
            return seat;
        }
        seat.leave(false);
        return null;
    }

    private static final class Line {
        final ByteString name;
        final Set<Seat> entering = new LinkedHashSet<>();
        /** What the callers that wait to enter do when the next claim is in the queue. */
        final Map<Seat, Runnable> onNextEntry = new HashMap<>();
        final Deque<HeldLease> spareChildren = new ArrayDeque<>(0);
        /** The claims that are in the queue. */
        final Set<Hold> queued = new LinkedHashSet<>();
        int seatCount;
        boolean isKeyInUse;

        Line(ByteString name) {
            this.name = name;
        }
    }

    /** One caller, from its call until its claim is deleted. */
    final class Seat {
        /** Without child leases, as on etcd, callers take turns with the keys of the session. */
        final boolean mayUseChild = !takesTurns && !core.calls.isEtcd();

        private final List<Line> own;
        private final CompletableFuture<Void> admitted = new CompletableFuture<>();
        private boolean usesKeys;
        private @Nullable HeldLease child;

        private Seat(List<Line> own) {
            this.own = own;
            own.forEach(line -> line.seatCount++);
        }

        /** Returns a name for which another caller of the session is in the queue. */
        @Nullable ByteString contestedName() {
            return own.stream().filter(line -> line.queued.stream().anyMatch(Hold::isHeld)).map(line -> line.name).findAny().orElse(null);
        }

        /** Waits for the earlier callers to enter, or for the end of the hold. The task runs when the next of them has entered. */
        CompletableFuture<Void> admission(Hold hold, Runnable onRival) {
            for (Line line : own) {
                line.entering.add(this);
                line.onNextEntry.put(this, onRival);
            }
            admitIfFirst();
            hold.untilEnd(admitted, () -> admitted.completeExceptionally(hold.error()));
            return admitted;
        }

        private void admitIfFirst() {
            if (admitted.isDone() || !own.stream().allMatch(line -> line.entering.iterator().next().equals(this))) {
                return;
            }
            if (areKeysFree()) {
                useKeys(true);
            }
            if (usesKeys || mayUseChild) {
                admitted.complete(null);
            }
        }

        /** Returns the lease for the keys of an admitted caller. */
        CompletableFuture<HeldLease> owner(HeldLease session) {
            if (usesKeys) {
                return completedFuture(session);
            }
            HeldLease spare = own.get(0).spareChildren.peek();
            NewLease parent = session.order.request;
            CompletableFuture<HeldLease> found = spare != null && spare.hold.isHeld() ? completedFuture(own.get(0).spareChildren.pop())
                    : core.grants.grant(LeaseOrder.of(NewLease.newBuilder()
                            .setParent(session.id).setHolder(parent.getHolder()).setReserved(parent.getReserved()).setForget(true)));
            return found.thenApply(lease -> child = lease);
        }

        /** Notes that the claim is in the queue. */
        void entered(Hold hold) {
            own.forEach(line -> line.queued.add(hold));
            hold.ended.thenRun(() -> own.forEach(line -> line.queued.remove(hold)));
            admitNext();
            for (Line line : own) {
                if (hold.isHeld()) {
                    List<Runnable> tasks = new ArrayList<>(line.onNextEntry.values());
                    line.onNextEntry.clear();
                    tasks.forEach(Runnable::run);
                }
            }
        }

        void admitNext() {
            for (Line line : own) {
                line.entering.remove(this);
                line.onNextEntry.remove(this);
                if (!line.entering.isEmpty()) {
                    // Later, because a long line of callers that fail at once would overflow the stack.
                    core.loop.execute(line.entering.iterator().next()::admitIfFirst);
                }
            }
        }

        /** Call this when the claim is gone. A child is reused only if no late request can write its keys. */
        void leave(boolean isChildClean) {
            if (usesKeys) {
                useKeys(false);
            } else if (child != null && isChildClean && own.get(0).spareChildren.size() < SPARE_CHILDREN_MAX) {
                own.get(0).spareChildren.push(child);
            } else if (child != null) {
                core.grants.release(child, "");
            }
            admitNext();
            for (Line line : own) {
                if (--line.seatCount == 0) {
                    lines.remove(line.name);
                }
                while (line.spareChildren.size() >= Math.max(line.seatCount, 1)) {
                    core.grants.release(line.spareChildren.removeLast(), "");
                }
            }
        }

        private boolean areKeysFree() {
            return own.stream().noneMatch(line -> line.isKeyInUse);
        }

        private void useKeys(boolean uses) {
            usesKeys = uses;
            own.forEach(line -> line.isKeyInUse = uses);
        }
    }
}
