package io.tenure.internal.leases;

import io.tenure.Subscription;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Log;
import io.tenure.internal.runtime.Loop;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.BooleanSupplier;
import java.util.function.LongSupplier;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * The work under a client's locks: leader loops, annotated methods, and whatever runs while the program holds a lock. A client that closes
 * waits for this work first, so that it does not hand a lock over while the work still runs. Any thread may use it.
 */
public final class RunningWork {
    /** The lock or lease whose callback the thread runs. */
    private static final ThreadLocal<Hold> CALLBACK_SOURCE = new ThreadLocal<>();

    private final Lock mutex = new ReentrantLock();
    private final Condition changed = mutex.newCondition();
    /** Has a few entries for each held lock. */
    private final Set<Entry> entries = new HashSet<>();
    /** The locks that the program has not released, each with the thread that has asked for it. Any thread may work under them. */
    private final Set<Entry> holders = new HashSet<>();
    /** When the wait for the work ends. It is 0 until the client closes. */
    private volatile long deadline;
    private volatile boolean hasTimedOut;
    private final AtomicInteger earlyStopCount = new AtomicInteger();

    /**
     * Registers work of the calling thread. While the client closes, only parts of running work may start.
     *
     * @param lease has the keys of the lock
     * @param isLeader says that the work does not end by itself, so {@link #stopEarly} must stop it
     * @param stop tells the work to stop, and must not block
     */
    public Subscription add(Hold lock, HeldLease lease, boolean isLeader, Runnable stop) {
        Entry entry = new Entry(Thread.currentThread(), lock, lease, isLeader, stop);
        Subscription removal = () -> remove(entry);
        mutex.lock();
        try {
            if (isStopping() && (Clock.now() >= deadline || entries.stream().noneMatch(entry::isPartOf))) {
                throw Loop.closedError();
            }
            // A thread that has been told is cleaning up, and must not be interrupted again.
            if (isStopping() && entries.stream().noneMatch(other -> other.thread.equals(entry.thread))) {
                entry.tellToStop();
            }
            entries.add(entry);
            return removal;
        } finally {
            mutex.unlock();
        }
    }

    /** Registers a lock or a lease on a resource. While the client closes, only threads with running work may acquire more. */
    public Subscription addHolder(Hold lock, HeldLease lease, Thread thread) {
        Entry holder = new Entry(thread, lock, lease, false, () -> {});
        mutex.lock();
        try {
            if (isStopping() && (Clock.now() >= deadline || all().noneMatch(holder::isPartOf))) {
                throw Loop.closedError();
            }
            holders.add(holder);
            return () -> remove(holder);
        } finally {
            mutex.unlock();
        }
    }

    private Stream<Entry> all() {
        return Stream.concat(entries.stream(), holders.stream());
    }

    private void remove(Entry entry) {
        mutex.lock();
        try {
            entries.remove(entry);
            holders.remove(entry);
            changed.signalAll();
        } finally {
            mutex.unlock();
        }
    }

    /** Runs a callback of the program. If it closes the client, the work under this hold counts as the caller. */
    public void runCallback(Hold source, Runnable callback) {
        try {
            CALLBACK_SOURCE.set(source);
        } catch (OutOfMemoryError e) {
            // The callback must still run. If it closes the client, it may wait for the close timeout.
        }
        try {
            callback.run();
        } finally {
            CALLBACK_SOURCE.remove();
        }
    }

    /** Says whether work still ran after the close timeout. The caller of close does not count. */
    public boolean hasTimedOut() {
        return hasTimedOut;
    }

    /** Returns a check for a leader loop that starts now. It becomes true when the loop must end. */
    public BooleanSupplier stopCheck() {
        int count = earlyStopCount.get();
        return () -> isStopping() || earlyStopCount.get() != count;
    }

    private boolean isStopping() {
        return deadline != 0;
    }

    /** Tells the work to stop, and waits for it. It marks the locks and leases of work that continues, so that they are not released. */
    public void stop(long timeout) {
        mutex.lock();
        try {
            if (!isStopping()) {
                deadline = Clock.now() + timeout;
                // Work that an early stop has told has had its time.
                entries.forEach(entry -> entry.isAwaited |= !entry.wasTold);
                entries.stream().filter(entry -> !entry.thread.equals(Thread.currentThread())).forEach(Entry::tellToStop);
            }
            entries.stream().filter(this::isCaller).forEach(entry -> entry.isAwaited = false);
            // The locks of the closing thread are awaited too, because it may have passed them to other threads.
            Set<Thread> exiting = holders.stream().map(holder -> holder.thread).distinct().filter(RunningWork::isExiting)
                    .collect(Collectors.toSet());
            holders.stream().filter(holder -> exiting.contains(holder.thread) || holder.lock.equals(CALLBACK_SOURCE.get()))
                    .forEach(holder -> holder.isAwaited = false);
            changed.signalAll();
            awaitEnd(this::all, () -> deadline);
            deadline = Clock.now();
            all().forEach(entry -> {
                entry.lock.letExpireAtClose();
                entry.lease.hold.letExpireAtClose();
            });
        } finally {
            mutex.unlock();
        }
    }

    /** Tells only leaders to stop, and waits for all declared work. New work may still start. */
    public void stopEarly(long timeout) {
        long end = Clock.now() + timeout;
        mutex.lock();
        try {
            earlyStopCount.incrementAndGet();
            entries.stream().filter(this::isCaller).forEach(entry -> entry.isAwaited = false);
            entries.stream().filter(entry -> entry.isAwaited && entry.isLeader).forEach(Entry::tellToStop);
            awaitEnd(entries::stream, () -> end);
            entries.forEach(entry -> entry.isAwaited = false);
        } finally {
            mutex.unlock();
        }
    }

    private boolean isCaller(Entry entry) {
        return entry.thread.equals(Thread.currentThread()) || entry.lock.equals(CALLBACK_SOURCE.get()) || isExiting(entry.thread);
    }

    /** A thread that has called {@link System#exit} waits for the shutdown hook that closes the client. */
    private static boolean isExiting(Thread thread) {
        return Arrays.stream(thread.getStackTrace())
                .anyMatch(frame -> frame.getClassName().equals("java.lang.Runtime") && frame.getMethodName().equals("exit"));
    }

    private void awaitEnd(Supplier<Stream<Entry>> work, LongSupplier end) {
        boolean wasInterrupted = false;
        while (Clock.now() < end.getAsLong() && isAnyAwaited(work)) {
            try {
                changed.awaitNanos(end.getAsLong() - Clock.now());
            } catch (InterruptedException e) {
                wasInterrupted = true;
            }
        }
        if (isAnyAwaited(work)) {
            hasTimedOut = true;
        }
        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
    }

    private boolean isAnyAwaited(Supplier<Stream<Entry>> work) {
        List<Entry> callers = work.get().filter(entry -> !entry.isAwaited).collect(Collectors.toList());
        return work.get().anyMatch(entry -> callers.stream().noneMatch(entry::isPartOf));
    }

    private static final class Entry {
        final Thread thread;
        final Hold lock;
        final HeldLease lease;
        final boolean isLeader;
        final Runnable stop;
        boolean isAwaited = true;
        boolean wasTold;

        Entry(Thread thread, Hold lock, HeldLease lease, boolean isLeader, Runnable stop) {
            this.thread = thread;
            this.lock = lock;
            this.lease = lease;
            this.isLeader = isLeader;
            this.stop = stop;
        }

        void tellToStop() {
            if (!wasTold) {
                wasTold = true;
                Log.catching(stop);
            }
        }

        boolean isPartOf(Entry other) {
            return thread.equals(other.thread) || lock.equals(other.lock);
        }
    }
}
