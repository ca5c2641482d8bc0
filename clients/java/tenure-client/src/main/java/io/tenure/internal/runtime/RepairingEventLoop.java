package io.tenure.internal.runtime;

import static io.tenure.internal.runtime.Clock.MILLISECOND;

import io.netty.channel.SingleThreadIoEventLoop;
import io.netty.channel.nio.NioIoHandler;
import io.netty.util.concurrent.FastThreadLocalThread;
import io.tenure.Subscription;
import java.util.Iterator;
import java.util.NavigableMap;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import org.jspecify.annotations.Nullable;

/**
 * The event loop behind {@link Loop}. Unlike Netty's own, it survives a full heap.
 *
 * <p>An {@link OutOfMemoryError} can abort a task at any point, so that a timer, an answer or a release gets lost. We call the client
 * damaged then. The loop pauses until the heap has room, and then runs the repairs: each component resets its state, or fails.
 */
final class RepairingEventLoop extends SingleThreadIoEventLoop {
    /** Each check for room in a full heap costs a garbage collection. */
    private static final long PAUSE = 100 * MILLISECOND;
    /** The repairs start when this much can be allocated. */
    private static final int ROOM_BYTES = 256 << 10;

    /** In the order of their registration. There is one for each component, lease, lock and running request. */
    private final NavigableMap<Long, Runnable> repairs = new ConcurrentSkipListMap<>();
    private final AtomicLong lastRepairId = new AtomicLong();
    private final AtomicReference<byte @Nullable []> room = new AtomicReference<>();
    private volatile boolean isDamaged;

    RepairingEventLoop() {
        super(null, Daemons.configured(IoThread::new), NioIoHandler.newFactory());
    }

    /** Like {@link #noteError}, for the loop that runs on the calling thread. Other threads run code of the program. */
    static void noteErrorOfThread(Throwable error) {
        Thread thread = Thread.currentThread();
        RepairingEventLoop loop = thread instanceof IoThread ? ((IoThread) thread).loop : null;
        if (loop != null) {
            loop.noteError(error);
        }
    }

    /** Any thread may call this. It allocates nothing. */
    void noteError(Throwable error) {
        // The JVM wraps the error if it happens while a lambda is linked.
        if (error instanceof OutOfMemoryError || (error instanceof Error && error.getCause() instanceof OutOfMemoryError)) {
            noteDamage();
        }
    }

    void noteDamage() {
        isDamaged = true;
        wakeup(false);
    }

    boolean isDamaged() {
        return isDamaged;
    }

    Subscription onRepair(Runnable repair) {
        Long id = lastRepairId.incrementAndGet();
        repairs.put(id, repair);
        return () -> repairs.remove(id);
    }

    /** No task sees a damaged client. For example, a watch must not continue after it has lost a message. */
    void runGuarded(Runnable task) {
        repairIfDamaged();
        Log.catching(task);
    }

    @Override
    protected void run() {
        ((IoThread) Thread.currentThread()).loop = this;
        while (true) {
            try {
                super.run();
                return;
            } catch (Throwable e) {
                Log.failure(e);
            }
        }
    }

    @Override
    protected int runIo() {
        repairIfDamaged();
        return super.runIo();
    }

    private void repairIfDamaged() {
        while (isDamaged && !isShuttingDown()) {
            try {
                LockSupport.parkNanos(PAUSE);
                room.set(new byte[ROOM_BYTES]);
                room.set(null);
                isDamaged = false;
                Iterator<Runnable> due = repairs.headMap(lastRepairId.get(), true).values().iterator();
                while (due.hasNext() && !isDamaged) {
                    Log.catching(due.next());
                }
            } catch (OutOfMemoryError e) {
                isDamaged = true;
            }
        }
    }

    private static final class IoThread extends FastThreadLocalThread {
        @Nullable RepairingEventLoop loop;

        IoThread(Runnable task) {
            super(task, "tenure-io");
        }
    }
}
