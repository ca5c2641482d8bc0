package io.tenure.internal.locks;

import static io.tenure.internal.runtime.Clock.SECOND;

import com.google.protobuf.ByteString;
import io.tenure.HeldLock;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Loop;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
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
        int count = 1;

        Owned(HeldLock lock, LockSpec spec) {
            this.lock = lock;
            acquiredAt = ((LockHandle) lock).turn.acquiredAt;
            this.spec = spec;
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
    private final Map<Thread, Map<List<ByteString>, Owned>> threads = new ConcurrentHashMap<>();
    private final AtomicBoolean isChecking = new AtomicBoolean();

    ThreadOwners(Loop loop) {
        this.loop = loop;
    }

    @Nullable Owned find(LockSpec spec) {
        return threads.getOrDefault(Thread.currentThread(), Collections.emptyMap()).get(spec.names);
    }

    void add(Owned owned) {
        threads.computeIfAbsent(Thread.currentThread(), thread -> new ConcurrentHashMap<>()).put(owned.spec.names, owned);
        checkLater();
    }

    void remove(Owned owned) {
        threads.computeIfPresent(Thread.currentThread(), (thread, locks) -> {
            locks.remove(owned.spec.names);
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
                for (Owned owned : locks.values()) {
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
