package io.tenure.internal.locks;

import io.tenure.HeldLock;
import io.tenure.LockLostException;
import io.tenure.Loss;
import io.tenure.Subscription;
import org.jspecify.annotations.Nullable;

/**
 * One run of a method with {@code @TenureLock} or {@code @Lock4j} on the thread that holds its lock.
 *
 * <p>An interrupted method may have stopped halfway, even if it returns normally. So it fails, also if its lock recovers from the risk.
 */
public final class LockedWork {
    private static final ThreadLocal<@Nullable LockedWork> INNERMOST = new ThreadLocal<>();

    /** Code of the application. */
    public interface Body<E extends Throwable> {
        @Nullable Object run() throws E;
    }

    private final HeldLock held;
    private final Interrupter interrupter = new Interrupter();
    private final Interrupter shutdown = new Interrupter();
    private final @Nullable LockedWork outer = INNERMOST.get();

    public LockedWork(HeldLock held) {
        this.held = held;
    }

    /** Checks all work that the calling thread is running. Call it before a commit. */
    public static void checkAll() {
        for (LockedWork work = INNERMOST.get(); work != null; work = work.outer) {
            work.check();
        }
    }

    /** Makes a shutdown wait until this second handle of the lock is closed. */
    public void cover(HeldLock handle, boolean interrupts) {
        if (!interrupts) {
            shutdown.stop();
        }
        CombinedLock.partsOf(handle).forEach(part -> part.interruptAtShutdown(shutdown));
    }

    /** Throws if the lock is lost, or if the work was interrupted. */
    public void check() {
        held.check();
        if (interrupter.hasFired()) {
            throw new LockLostException(new Loss(held.toString(), Loss.Kind.DEADLINE_PASSED, "its method was interrupted"));
        } else if (shutdown.hasFired()) {
            throw new LockLostException(new Loss(held.toString(), Loss.Kind.CLIENT_CLOSED, "its method was interrupted"));
        }
    }

    /** Leaves no interrupt of its own on the thread. */
    public <E extends Throwable> @Nullable Object run(boolean interrupts, Body<E> body) throws E {
        Subscription alarm = interrupts ? interrupter.fireAtRisk(held) : () -> {};
        INNERMOST.set(this);
        Object result;
        try {
            result = body.run();
        } catch (Exception e) {
            failIfInterrupted(e);
            throw e;
        } finally {
            INNERMOST.set(outer);
            alarm.close();
        }
        failIfInterrupted(null);
        return result;
    }

    /** An interrupt causes many kinds of exceptions, and none of them names the lock. */
    private void failIfInterrupted(@Nullable Exception failure) {
        if (!interrupter.hasFired() || failure instanceof LockLostException) {
            return;
        }
        try {
            check();
        } catch (LockLostException e) {
            if (failure != null) {
                e.addSuppressed(failure);
            }
            throw e;
        }
    }
}
