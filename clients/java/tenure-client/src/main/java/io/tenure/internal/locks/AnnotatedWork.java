package io.tenure.internal.locks;

import io.tenure.HeldLock;
import io.tenure.Subscription;
import io.tenure.ThreadLock;

/** What the modules for Spring need to run work under a lock, beyond the public API. */
public final class AnnotatedWork {
    private AnnotatedWork() {}

    /** Interrupts the calling thread once if the lock is at risk or lost. Closing the result on that thread clears the interrupt. */
    public static Subscription interruptAtRisk(HeldLock held) {
        return new Interrupter().fireAtRisk(held);
    }

    /** Makes a shutdown wait for the unlock, which can follow a commit. Returns the unlock, or runs it and throws. */
    public static Subscription coverUntil(HeldLock held, Subscription unlock) {
        Subscription cover;
        try {
            cover = held.coverWork(() -> {});
        } catch (RuntimeException e) {
            unlock.close();
            throw e;
        }
        return () -> {
            try {
                unlock.close();
            } finally {
                cover.close();
            }
        };
    }

    /** Returns whether the calling thread holds all of the lock's names, through any views. */
    public static boolean holdsAllNames(ThreadLock lock) {
        return lock instanceof JavaLock && ((JavaLock) lock).holdsAllNames();
    }

    /** Returns whether the calling thread holds one of the lock's names, through any view. */
    public static boolean holdsAnyName(ThreadLock lock) {
        return lock instanceof JavaLock && !((JavaLock) lock).heldParts().isEmpty();
    }

    /** Returns a new handle, for work that continues on another thread. */
    public static HeldLock handOver(HeldLock held) {
        CombinedLock.partsOf(held).forEach(part -> part.acquisition.claim().mayHideOtherHolders.set(true));
        return held.reenter();
    }

    /** Declares that the lock stays held without work, until its limit. A closing client then waits only for the declared work. */
    public static void keepUntilLimit(HeldLock held) {
        CombinedLock.partsOf(held).forEach(part -> part.acquisition.holder.close());
    }

    /** Locks with a handle that another thread got from this view. The calling thread must hold none of the names. */
    public static void adopt(ThreadLock lock, HeldLock held) {
        ((JavaLock) lock).adopt(CombinedLock.partsOf(held));
    }
}
