package io.tenure.internal.locks;

import static java.util.Objects.requireNonNull;

import com.google.protobuf.ByteString;
import io.tenure.HeldLock;
import io.tenure.internal.runtime.Clock;
import java.util.ArrayDeque;
import java.util.Arrays;
import java.util.Collections;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;

/** An acquisition that belongs to a thread, with the calls that this thread must still unlock. */
final class OwnedLock {
    final LockHandle lock;
    final LockSpec spec;
    /** The names that are exclusive after an {@link Upgrade}. */
    final Set<ByteString> upgradedNames = new HashSet<>();
    /** Has a stack for each view, that is each side and set of names through which the thread has locked it. */
    private final Map<List<?>, Deque<Entry>> entries = new HashMap<>();
    /** The latest end that a call with a limit has asked for. */
    private long limitEnd;
    /** Counts the entries without a limit. They suspend the limit. */
    private int unlimitedCount;

    OwnedLock(LockHandle lock) {
        this.lock = lock;
        lock.own();
        spec = lock.acquisition.spec;
        limitEnd = lock.acquisition.expiresAt;
    }

    private static List<?> key(LockSpec view) {
        return Arrays.<Object>asList(view.names, view.value);
    }

    /** Returns the names that the thread shares with holders that the view excludes. */
    List<ByteString> namesToUpgrade(LockSpec view) {
        if (spec.isExclusive() || spec.value.equals(view.value)) {
            return Collections.emptyList();
        }
        return spec.names.stream().filter(name -> view.names.contains(name) && !upgradedNames.contains(name)).collect(Collectors.toList());
    }

    int count(LockSpec view) {
        Deque<Entry> stack = entries.get(key(view));
        return stack == null ? 0 : stack.size();
    }

    /** Returns the handle for all names of a view that the thread has entered. */
    HeldLock held(LockSpec view) {
        return requireNonNull(entries.get(key(view))).getFirst().held;
    }

    void enter(LockSpec view, HeldLock held) {
        if (view.limit == 0) {
            unlimitedCount++;
        } else if (!entries.isEmpty()) {
            limitEnd = Math.max(limitEnd, Clock.now() + view.limit);
        }
        entries.computeIfAbsent(key(view), key -> new ArrayDeque<>(1)).push(new Entry(held, view.limit == 0));
        applyLimit();
    }

    /** Returns whether the thread still needs the acquisition. Call {@link #applyLimit} then. */
    boolean leave(LockSpec view) {
        Deque<Entry> stack = requireNonNull(entries.get(key(view)));
        if (stack.pop().isUnlimited) {
            unlimitedCount--;
        }
        if (stack.isEmpty()) {
            entries.remove(key(view));
        }
        return !entries.isEmpty();
    }

    void applyLimit() {
        if (spec.limit != 0) {
            lock.acquisition.expireAt(unlimitedCount > 0 ? Clock.FOREVER : limitEnd);
        }
    }

    /** Call this when the thread has died. */
    void resumeLimit() {
        unlimitedCount = 0;
        applyLimit();
    }

    /** With a limit, a program may leave the release to the client. */
    boolean isOverdueBy(long time) {
        return spec.limit != 0 && !lock.isHeld() && Clock.now() - lock.acquisition.expiresAt >= time;
    }

    private static final class Entry {
        final HeldLock held;
        final boolean isUnlimited;

        Entry(HeldLock held, boolean isUnlimited) {
            this.held = held;
            this.isUnlimited = isUnlimited;
        }
    }
}
