package io.tenure.internal.locks;

import io.tenure.HeldLock;
import io.tenure.Subscription;
import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;

/** Interrupts a thread at most once, and never after it was stopped. Any thread may use it. */
final class Interrupter {
    // The values have classes of the JDK, so that a pooled thread does not keep the class loader of this library.
    private static final ThreadLocal<Lock> MUTEX = ThreadLocal.withInitial(ReentrantLock::new);
    private static final ThreadLocal<Set<Interrupter>> PENDING = ThreadLocal.withInitial(HashSet::new);

    private final Thread thread = Thread.currentThread();
    private final Lock mutex = MUTEX.get();
    /** The interrupters of the thread that have fired, and are not stopped. They share its flag, so only the last one may clear it. */
    private final Set<Interrupter> pending = PENDING.get();
    private boolean isArmed = true;
    private volatile boolean hasFired;
    /** False if the program had interrupted the thread already. That interrupt must stay. */
    private boolean ownsFlag;

    Interrupter() {
        mutex.lock();
        try {
            if (!thread.isInterrupted()) {
                // The program has handled these interrupts, and may never close their locks.
                pending.clear();
            }
        } finally {
            mutex.unlock();
        }
    }

    /** Fires if the lock is at risk or lost. Closing the result stops this interrupter. */
    Subscription fireAtRisk(HeldLock held) {
        Subscription risk = held.onAtRisk(this::fire);
        Subscription loss = held.onLost(unused -> fire());
        return () -> {
            stop();
            risk.close();
            loss.close();
        };
    }

    boolean hasFired() {
        return hasFired;
    }

    void fire() {
        mutex.lock();
        try {
            if (isArmed) {
                isArmed = false;
                hasFired = true;
                try {
                    ownsFlag = !thread.isInterrupted() || pending.stream().anyMatch(other -> other.ownsFlag);
                    pending.add(this);
                } finally {
                    // The lines above fail in a full heap.
                    thread.interrupt();
                }
            }
        } finally {
            mutex.unlock();
        }
    }

    /** Returns whether it has fired. On its own thread, it clears that interrupt, unless another loss still needs it. */
    boolean stop() {
        mutex.lock();
        try {
            isArmed = false;
            pending.remove(this);
            if (ownsFlag && Thread.currentThread().equals(thread)) {
                ownsFlag = false;
                if (pending.isEmpty()) {
                    Thread.interrupted();
                }
            }
            return hasFired;
        } finally {
            mutex.unlock();
        }
    }
}
