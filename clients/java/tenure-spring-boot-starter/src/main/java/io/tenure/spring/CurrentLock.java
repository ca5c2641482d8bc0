package io.tenure.spring;

import static java.util.Objects.requireNonNull;

import io.tenure.HeldLock;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.Objects;

/** Gives a method with {@link TenureLock}, and the code that it calls on its thread, access to its lock. */
public final class CurrentLock {
    private static final ThreadLocal<Deque<HeldLock>> LOCKS = new ThreadLocal<>();

    private CurrentLock() {}

    /**
     * Returns the lock of the innermost annotated method, for its token, callbacks and transactions. Do not close it.
     *
     * @throws IllegalStateException if this thread is in no such method
     */
    public static HeldLock get() {
        Deque<HeldLock> locks = LOCKS.get();
        if (locks == null) {
            throw new IllegalStateException("this thread holds no @TenureLock; call the method through its bean, not through `this`");
        }
        return locks.getLast();
    }

    static void enter(HeldLock lock) {
        Deque<HeldLock> locks = Objects.requireNonNullElseGet(LOCKS.get(), ArrayDeque::new);
        locks.addLast(lock);
        LOCKS.set(locks);
    }

    static void leave() {
        Deque<HeldLock> locks = requireNonNull(LOCKS.get());
        locks.removeLast();
        if (locks.isEmpty()) {
            LOCKS.remove();
        }
    }
}
