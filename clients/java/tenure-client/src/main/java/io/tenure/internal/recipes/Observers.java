package io.tenure.internal.recipes;

import io.tenure.ClosedException;
import io.tenure.Subscription;
import io.tenure.internal.runtime.Log;
import io.tenure.internal.runtime.Loop;
import java.util.LinkedHashSet;
import java.util.Set;
import java.util.concurrent.locks.ReentrantLock;

/** Tells listeners of the program that something has changed. A slow listener skips changes, so there is no backlog. */
public final class Observers {
    private final Loop loop;
    private final Set<Entry> entries = new LinkedHashSet<>();
    private final Subscription repair;
    private volatile boolean isClosed;

    public Observers(Loop loop) {
        this.loop = loop;
        repair = loop.onRepair(() -> entries.forEach(Entry::repair));
    }

    /** Any thread may call this. The first call of the listener needs no change. */
    public Subscription add(Runnable listener) {
        if (isClosed) {
            throw new ClosedException("this follower is closed; call follow again");
        }
        Entry entry = new Entry(listener);
        loop.execute(() -> {
            entries.add(entry);
            entry.call();
        });
        return () -> {
            entry.isRemoved = true;
            loop.execute(() -> entries.remove(entry));
        };
    }

    public void changed() {
        entries.forEach(Entry::call);
    }

    public boolean isClosed() {
        return isClosed;
    }

    /** Any thread may call this. */
    public void close() {
        isClosed = true;
        repair.close();
    }

    private final class Entry {
        final Runnable listener;
        /** After a repair, two calls can be queued. */
        final ReentrantLock calling = new ReentrantLock();
        volatile boolean isRemoved;
        boolean isRunning;
        boolean isBehind;

        Entry(Runnable listener) {
            this.listener = listener;
        }

        void call() {
            isBehind = isRunning;
            if (!isRunning) {
                isRunning = true;
                loop.guarded(loop.callbacks()).execute(this::callListener);
            }
        }

        void callListener() {
            calling.lock();
            try {
                if (!isRemoved && !isClosed) {
                    Log.catching(listener);
                }
            } finally {
                calling.unlock();
            }
            loop.execute(this::returned);
        }

        /** A call or the news of its return may have been lost. */
        void repair() {
            isRunning = calling.isLocked();
            call();
        }

        void returned() {
            isRunning = false;
            if (isBehind) {
                call();
            }
        }
    }
}
