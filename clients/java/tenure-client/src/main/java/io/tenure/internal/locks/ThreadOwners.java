package io.tenure.internal.locks;

import static io.tenure.internal.runtime.Clock.SECOND;

import com.google.protobuf.ByteString;
import io.tenure.HeldLock;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Loop;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Predicate;
import org.jspecify.annotations.Nullable;

/** The locks that belong to threads. It releases those of threads that have died. Any thread may use it. */
final class ThreadOwners {
    private static final long CHECK_INTERVAL = SECOND;
    /** How long a late unlock still learns that its lock was held for too long. */
    private static final long OVERDUE_MEMORY = 60 * SECOND;

    /** An acquisition, and how often its thread has locked it. */
    static final class Owned {
        final HeldLock lock;
        final LockSpec spec;
        final long acquiredAt;
        /** Has a count for each side and set of names through which the thread has locked it. */
        private final Map<List<?>, Integer> counts = new HashMap<>();

        Owned(HeldLock lock, LockSpec spec) {
            this.lock = lock;
            acquiredAt = ((LockHandle) lock).acquisition.acquiredAt;
            this.spec = spec;
            counts.put(key(spec), 1);
        }

        private static List<?> key(LockSpec view) {
            return Arrays.<Object>asList(view.names, view.value);
        }

        int count(LockSpec view) {
            return counts.getOrDefault(key(view), 0);
        }

        void enter(LockSpec view) {
            counts.merge(key(view), 1, Integer::sum);
        }

        /** Returns whether the thread still needs the acquisition. */
        boolean leave(LockSpec view) {
            counts.computeIfPresent(key(view), (key, count) -> count == 1 ? null : count - 1);
            return !counts.isEmpty();
        }

        /** With a limit, a program may leave the release to the client. */
        boolean isOverdue() {
            return isOverdueBy(0);
        }

        private boolean isOverdueBy(long time) {
            return spec.limit != 0 && !lock.isHeld() && Clock.now() - acquiredAt >= spec.limit + time;
        }
    }

    private final Loop loop;
    private final Map<Thread, Map<ByteString, Owned>> threads = new ConcurrentHashMap<>();
    private final AtomicBoolean isChecking = new AtomicBoolean();

    ThreadOwners(Loop loop) {
        this.loop = loop;
    }

    /** Returns a matching acquisition of the calling thread that has one of these names. */
    @Nullable Owned find(LockSpec spec, Predicate<Owned> matches) {
        Map<ByteString, Owned> locks = threads.getOrDefault(Thread.currentThread(), Collections.emptyMap());
        for (ByteString name : spec.names) {
            Owned owned = locks.get(name);
            if (owned != null && matches.test(owned)) {
                return owned;
            }
        }
        return null;
    }

    void add(Owned owned) {
        Map<ByteString, Owned> locks = threads.computeIfAbsent(Thread.currentThread(), thread -> new ConcurrentHashMap<>());
        owned.spec.names.forEach(name -> locks.put(name, owned));
        checkLater();
    }

    void remove(Owned owned) {
        threads.computeIfPresent(Thread.currentThread(), (thread, locks) -> {
            owned.spec.names.forEach(name -> locks.remove(name, owned));
            return locks.isEmpty() ? null : locks;
        });
    }

    private void checkLater() {
        if (!threads.isEmpty() && isChecking.compareAndSet(false, true)) {
            loop.execute(() -> loop.after(CHECK_INTERVAL, this::check));
        }
    }

    private void check() {
        threads.forEach((thread, locks) -> {
            locks.values().removeIf(owned -> owned.isOverdueBy(OVERDUE_MEMORY));
            if (!thread.isAlive()) {
                threads.remove(thread);
                for (Owned owned : new HashSet<>(locks.values())) {
                    if (owned.spec.limit == 0) {
                        loop.log.warn("releasing " + owned.lock + ": its thread " + Arguments.quote(thread.getName()) + " has died");
                        LockHandle.discard(owned.lock);
                    }
                }
            }
        });
        isChecking.set(false);
        checkLater();
    }
}
