package io.tenure.internal.locks;

import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.GrantSpec;
import io.tenure.internal.leases.HeldLease;
import io.tenure.internal.leases.Hold;
import io.tenure.v1.NewLease;
import java.util.ArrayDeque;
import java.util.ArrayList;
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
 * Orders the callers of one session that want the same lock. They enter the lock's queue in the cluster one at a time, in the order of
 * their calls. Only consecutive readers, and callers that find free permits, enter together.
 *
 * <p>Each caller needs its own claim: a key NAME/LEASE in that queue. The first caller uses the lease of the session, and each further one
 * gets a child lease. If the cluster grants no child leases, the callers wait for the session's key instead.
 */
final class LocalQueues {
    /** Callers that take turns with a lock reuse their children, which saves two writes for each acquisition. */
    private static final int SPARE_CHILDREN_MAX = 16;

    private final Core core;
    /** Has only the names that are in use. */
    private final Map<ByteString, LocalQueue> queues = new HashMap<>();
    private boolean sharesSessionKeys;

    LocalQueues(Core core) {
        this.core = core;
    }

    /** Applies to later callers. Earlier ones are refused a child, and join again in their order. */
    void stopUsingChildren() {
        sharesSessionKeys = true;
    }

    QueueSlot join(LockSpec spec) {
        return new QueueSlot(spec);
    }

    /** Takes the session's key for a name without waiting, or returns null if it is in use. */
    @Nullable QueueSlot tryTakeKey(ByteString name) {
        QueueSlot slot = join(new LockSpec(name, ByteString.EMPTY));
        if (slot.areKeysFree()) {
            slot.useKeys(true);
            return slot;
        }
        slot.leave(false);
        return null;
    }

    private static final class LocalQueue {
        final ByteString name;
        /** The callers that may not enter yet. */
        final Set<QueueSlot> waiting = new LinkedHashSet<>();
        /** The callers whose claims are being created. These claims all have the same value. */
        final Set<QueueSlot> entering = new LinkedHashSet<>();
        /** What the callers that wait to enter do when the next claim is in the queue. */
        final Map<QueueSlot, Runnable> onNextEntry = new HashMap<>();
        final Deque<HeldLease> spareChildren = new ArrayDeque<>(0);
        /** The claims that are in the queue. */
        final Set<Hold> queued = new LinkedHashSet<>();
        int slotCount;
        /** How many waiting callers would get a permit, so that their order does not matter. */
        long freePermitCount;
        boolean isKeyInUse;

        LocalQueue(ByteString name) {
            this.name = name;
        }

        boolean admits(QueueSlot slot) {
            if (!waiting.iterator().next().equals(slot)) {
                return false;
            }
            boolean mayJoin = slot.spec.isShared() || (slot.spec.permits > 0 && freePermitCount > 0);
            return entering.isEmpty() || (mayJoin && entering.iterator().next().spec.value.equals(slot.spec.value));
        }
    }

    /** One caller, from its call until its claim is deleted. */
    final class QueueSlot {
        /** Without child leases, as on etcd, callers take turns with the keys of the session. */
        final boolean mayUseChild = !sharesSessionKeys && !core.calls.isEtcd();

        private final LockSpec spec;
        private final List<LocalQueue> own;
        private final CompletableFuture<Void> admitted = new CompletableFuture<>();
        private boolean usesKeys;
        private @Nullable HeldLease child;

        private QueueSlot(LockSpec spec) {
            this.spec = spec;
            own = spec.names.stream().map(name -> queues.computeIfAbsent(name, LocalQueue::new)).collect(Collectors.toList());
            own.forEach(queue -> queue.slotCount++);
        }

        /** Returns a name for which another caller of the session is in the queue. */
        @Nullable ByteString contestedName() {
            return own.stream().filter(queue -> queue.queued.stream().anyMatch(Hold::isHeld))
                    .map(queue -> queue.name).findAny().orElse(null);
        }

        boolean hasWaitersForKey() {
            return usesKeys && own.stream().flatMap(queue -> queue.waiting.stream()).anyMatch(slot -> !slot.mayUseChild);
        }

        /** Waits for the earlier callers to enter, or for the end of the hold. The task runs when the next of them has entered. */
        CompletableFuture<Void> admission(Hold hold, Runnable onContender) {
            for (LocalQueue queue : own) {
                queue.waiting.add(this);
                queue.onNextEntry.put(this, onContender);
            }
            admitIfFirst();
            hold.untilEnd(admitted, () -> admitted.completeExceptionally(hold.error()));
            return admitted;
        }

        private void admitIfFirst() {
            if (admitted.isDone() || !own.stream().allMatch(queue -> queue.admits(this))) {
                return;
            }
            if (areKeysFree()) {
                useKeys(true);
            }
            if (usesKeys || mayUseChild) {
                for (LocalQueue queue : own) {
                    queue.waiting.remove(this);
                    queue.entering.add(this);
                    queue.freePermitCount = spec.permits > 0 ? queue.freePermitCount - 1 : 0;
                    wakeFirst(queue);
                }
                admitted.complete(null);
            }
        }

        /** Returns the lease for the keys of an admitted caller. */
        CompletableFuture<HeldLease> owner(HeldLease session) {
            if (usesKeys) {
                return completedFuture(session);
            }
            HeldLease spare = own.get(0).spareChildren.peek();
            NewLease parent = session.grantSpec.request;
            CompletableFuture<HeldLease> found = spare != null && spare.hold.isHeld() ? completedFuture(own.get(0).spareChildren.pop())
                    : core.grants.grant(GrantSpec.of(NewLease.newBuilder()
                            .setParent(session.id).setHolder(parent.getHolder()).setReserved(parent.getReserved())));
            return found.thenApply(lease -> child = lease);
        }

        /** Notes that the claim is in the queue. */
        void entered(Hold hold, long freePermitCount) {
            own.forEach(queue -> queue.queued.add(hold));
            hold.ended.thenRun(() -> own.forEach(queue -> queue.queued.remove(hold)));
            admitNext();
            for (LocalQueue queue : own) {
                if (queue.entering.isEmpty()) {
                    queue.freePermitCount = queue.waiting.isEmpty() ? 0 : freePermitCount;
                }
                if (hold.isHeld()) {
                    List<Runnable> tasks = new ArrayList<>(queue.onNextEntry.values());
                    queue.onNextEntry.clear();
                    tasks.forEach(Runnable::run);
                }
            }
        }

        void admitNext() {
            for (LocalQueue queue : own) {
                queue.waiting.remove(this);
                queue.entering.remove(this);
                queue.onNextEntry.remove(this);
                wakeFirst(queue);
            }
        }

        private void wakeFirst(LocalQueue queue) {
            if (!queue.waiting.isEmpty()) {
                // Later, because a long queue of callers would overflow the stack.
                core.loop.execute(queue.waiting.iterator().next()::admitIfFirst);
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
            for (LocalQueue queue : own) {
                if (--queue.slotCount == 0) {
                    queues.remove(queue.name);
                }
                while (queue.spareChildren.size() >= Math.max(queue.slotCount, 1)) {
                    core.grants.release(queue.spareChildren.removeLast(), "");
                }
            }
        }

        private boolean areKeysFree() {
            return own.stream().noneMatch(queue -> queue.isKeyInUse);
        }

        private void useKeys(boolean uses) {
            usesKeys = uses;
            own.forEach(queue -> queue.isKeyInUse = uses);
        }
    }
}
