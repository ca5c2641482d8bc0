package io.tenure.internal.pools;

import io.tenure.ClosedException;
import io.tenure.LockLostException;
import io.tenure.Loss;
import io.tenure.Pool;
import io.tenure.Slot;
import io.tenure.Subscription;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.HeldLease;
import io.tenure.internal.locks.AssignedLock;
import io.tenure.internal.runtime.Arguments;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/** Implements the public {@link Slot}, and repeats the program's work on it until that is told to stop. Any thread may use it. */
final class SlotHandle extends AssignedLock implements Slot {
    private static final long RESTART_PAUSE_MILLIS = 1000;

    private final Core core;
    private final HeldLease lease;
    private final String pool;
    private final int number;
    private final Consumer<SlotHandle> onEnd;
    private final AtomicBoolean isStopped = new AtomicBoolean();
    private volatile @Nullable Thread thread;

    /** Runs on the loop, and so does {@code onEnd}, once the slot can be released. */
    SlotHandle(Core core, HeldLease lease, String pool, int number, long token, Consumer<SlotHandle> onEnd) {
        super(core, lease, PoolKeys.lockName(pool, number), token);
        this.core = core;
        this.lease = lease;
        this.pool = pool;
        this.number = number;
        this.onEnd = onEnd;
    }

    @Override
    public int number() {
        return number;
    }

    @Override
    public boolean isStopping() {
        // The work can notice a loss or a risk before the loop does.
        if (!isHeld() || isAtRisk()) {
            stop();
        }
        return isStopped.get();
    }

    Thread start(Pool.Work work) {
        Thread started = new Thread(() -> run(work), Thread.currentThread().getName() + "-slot-" + number);
        started.setDaemon(true);
        started.start();
        return started;
    }

    private void run(Pool.Work work) {
        // In this order, a stop either finds the thread, or the check sees the stop.
        thread = Thread.currentThread();
        Subscription covered = () -> {};
        try {
            hold().onLost(core.loop.interrupts(), loss -> stop());
            // At a shutdown, the term stops the work, after it has begun to drain.
            covered = core.work.add(hold(), lease, true, () -> {});
            while (!isStopping()) {
                runOnce(work);
            }
        } catch (ClosedException e) {
            // A closing client starts no work.
        } finally {
            // The release must be on its way before a closing client stops waiting.
            end();
            covered.close();
        }
    }

    private void runOnce(Pool.Work work) {
        Throwable failure = null;
        try {
            work.run(this);
        } catch (Throwable e) {
            failure = e;
        }
        // An interrupt that the work has left must not shorten the pause.
        Thread.interrupted();
        if (!isStopping()) {
            core.loop.log.warn("the work on " + this + (failure == null ? " has returned" : " has failed") + ", and starts again", failure);
            pause();
        } else if (failure != null && !(failure instanceof InterruptedException || failure instanceof LockLostException)) {
            core.loop.log.warn("the work on " + this + " has failed after it was told to stop", failure);
        }
    }

    private static void pause() {
        try {
            Thread.sleep(RESTART_PAUSE_MILLIS);
        } catch (InterruptedException e) {
            // The caller checks whether the work must stop.
        }
    }

    /** Interrupts only once, so that the work can clean up. */
    void stop() {
        if (!isStopped.getAndSet(true)) {
            Thread working = thread;
            if (working != null) {
                core.loop.interrupts().execute(working::interrupt);
            }
        }
    }

    void lose() {
        if (hold().lose(Loss.Kind.CLAIM_DELETED)) {
            core.loop.log.warn(hold().loss().toString());
        }
    }

    /** Gives the slot up. Its work must have returned, or never start. */
    void end() {
        isStopped.set(true);
        hold().lose(Loss.Kind.RELEASED);
        core.loop.execute(() -> onEnd.accept(this));
    }

    @Override
    public String toString() {
        return "slot " + number + " of the pool " + Arguments.quote(pool);
    }
}
