package io.tenure.internal.locks;

import static io.tenure.internal.runtime.Clock.SECOND;

import com.google.protobuf.ByteString;
import io.tenure.Subscription;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Loop;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Predicate;
import java.util.stream.Collectors;

/** The locks that belong to threads. It releases those of threads that have died. Any thread may use it. */
final class ThreadOwners {
    private static final long CHECK_INTERVAL = SECOND;
    /** How long a late unlock still learns that its lock was held for too long. */
    private static final long OVERDUE_MEMORY = 60 * SECOND;

    private final Loop loop;
    private final Map<Thread, Map<ByteString, OwnedLock>> threads = new ConcurrentHashMap<>();
    private final AtomicBoolean isChecking = new AtomicBoolean();
    private Subscription timer = () -> {};

    ThreadOwners(Loop loop) {
        this.loop = loop;
    }

    /** Returns the matching acquisitions of the calling thread that have one of these names, in the order of the names. */
    List<OwnedLock> find(LockSpec spec, Predicate<OwnedLock> matches) {
        List<OwnedLock> found = new ArrayList<>(1);
        for (ByteString name : spec.names) {
            OwnedLock owned = ofThisThread().get(name);
            if (owned != null && matches.test(owned) && !found.contains(owned)) {
                found.add(owned);
            }
        }
        return found;
    }

    /** Returns all acquisitions of the calling thread. */
    List<Acquisition> acquisitions() {
        return ofThisThread().values().stream().map(owned -> owned.lock.acquisition).distinct().collect(Collectors.toList());
    }

    private Map<ByteString, OwnedLock> ofThisThread() {
        return threads.getOrDefault(Thread.currentThread(), Collections.emptyMap());
    }

    void add(OwnedLock owned) {
        Map<ByteString, OwnedLock> locks = threads.computeIfAbsent(Thread.currentThread(), thread -> new ConcurrentHashMap<>());
        owned.spec.names.forEach(name -> locks.put(name, owned));
        checkLater();
    }

    void remove(OwnedLock owned) {
        threads.computeIfPresent(Thread.currentThread(), (thread, locks) -> {
            owned.spec.names.forEach(name -> locks.remove(name, owned));
            return locks.isEmpty() ? null : locks;
        });
    }

    private void checkLater() {
        if (!threads.isEmpty() && isChecking.compareAndSet(false, true)) {
            loop.execute(() -> timer = loop.after(CHECK_INTERVAL, this::check));
        }
    }

    /** Runs on the loop. */
    void check() {
        timer.close();
        threads.forEach((thread, locks) -> {
            locks.values().removeIf(owned -> owned.isOverdueBy(OVERDUE_MEMORY));
            if (!thread.isAlive()) {
                threads.remove(thread);
                for (OwnedLock owned : new HashSet<>(locks.values())) {
                    if (owned.spec.limit == 0) {
                        loop.log.warn("releasing " + owned.lock + ": its thread " + Arguments.quote(thread.getName()) + " has died");
                        LockHandle.discard(owned.lock);
                    } else {
                        owned.resumeLimit();
                    }
                }
            }
        });
        isChecking.set(false);
        checkLater();
    }
}
