package io.tenure.internal.leases;

import static java.util.Objects.requireNonNull;

import com.google.protobuf.ByteString;
import io.tenure.LeaseLostException;
import io.tenure.LockLostException;
import io.tenure.Loss;
import io.tenure.Metric;
import io.tenure.Subscription;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Log;
import io.tenure.internal.runtime.Loop;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/**
 * What a holder knows about its lease or lock: the deadline, the risk and the loss. A hold is lost with its parent.
 *
 * <p>Any thread may ask for the state, report a loss, and add callbacks of the program. Each question reads the clock, because timers have
 * not fired yet after a pause.
 */
public final class Hold {
    private static final long NONE = Long.MAX_VALUE;
    /** Replaces a deadline that someone has seen pass, so that a late answer cannot move it. */
    private static final long PASSED = Long.MIN_VALUE;
    private static final String GIVEN_UP = "the client stopped renewing it when the JVM ran out of memory";

    /** Completes on the loop, soon after the loss or release. Use {@link #untilEnd} for what may end earlier. */
    public final CompletableFuture<Loss> ended = new CompletableFuture<>();

    private final Loop loop;
    private final String subject;
    private final boolean isLock;
    private final @Nullable Hold parent;
    private final AtomicLong deadline = new AtomicLong(NONE);
    private final AtomicReference<@Nullable Loss> loss = new AtomicReference<>();
    private final Set<Runnable> endListeners = new LinkedHashSet<>();
    private final Set<Runnable> riskListeners = new LinkedHashSet<>();
    private final Subscription repair;
    /** The remaining time at which a lease is at risk. It is 0 for a hold that is not renewed itself. */
    private volatile long margin;
    private volatile String lastError = "";
    private volatile boolean expiresAtClose;
    private Subscription timer = () -> {};
    private long timerDue = NONE;
    private boolean hasReportedRisk;

    private Hold(Loop loop, String subject, boolean isLock, @Nullable Hold parent) {
        this.loop = loop;
        this.subject = subject;
        this.isLock = isLock;
        this.parent = parent;
        repair = loop.onRepair(this::giveUp);
        if (parent != null) {
            parent.untilEnd(ended, this::remaining);
        }
    }

    static Hold ofLease(Loop loop, long id, @Nullable Hold parent) {
        return new Hold(loop, "lease " + Long.toHexString(id), false, parent);
    }

    public Hold newLock(ByteString name) {
        return new Hold(loop, "the lock " + Arguments.quote(name), true, this);
    }

    /** Returns 0 after the loss. */
    public long remaining() {
        long inherited = parent == null ? Clock.FOREVER : parent.remaining();
        if (inherited == 0) {
            inherit(requireNonNull(parent).loss());
        }
        while (loss.get() == null) {
            long end = deadline.get();
            long now = Clock.now();
            if (now < end) {
                return Math.min(end - now, inherited);
            } else if (deadline.compareAndSet(end, PASSED)) {
                lose(isLock ? Loss.Kind.HELD_TOO_LONG : Loss.Kind.DEADLINE_PASSED, lastError);
            }
        }
        return 0;
    }

    public boolean isHeld() {
        return remaining() > 0;
    }

    public boolean isAtRisk() {
        return isHeld() && renewed().remaining() <= renewed().margin;
    }

    public void check() {
        if (!isHeld()) {
            throw error();
        }
    }

    /** Needs a hold that is lost. */
    public Loss loss() {
        return requireNonNull(loss.get());
    }

    public LeaseLostException error() {
        return errorOf(loss());
    }

    public LeaseLostException errorOf(Loss.Kind kind) {
        return errorOf(new Loss(subject, kind, ""));
    }

    private LeaseLostException errorOf(Loss cause) {
        return isLock ? new LockLostException(cause) : new LeaseLostException(cause);
    }

    /** Returns whether it was held until now. */
    public boolean lose(Loss.Kind kind) {
        return isHeld() && lose(kind, "");
    }

    private boolean lose(Loss.Kind kind, String detail) {
        boolean isFirst = loss.compareAndSet(null, new Loss(subject, kind, detail));
        if (isFirst) {
            loop.execute(this::announce);
        }
        return isFirst;
    }

    private void inherit(Loss cause) {
        boolean isSame = cause.kind() == Loss.Kind.CLIENT_CLOSED || (isLock && cause.kind() != Loss.Kind.RELEASED);
        lose(isSame ? cause.kind() : Loss.Kind.PARENT_LOST, cause.detail());
    }

    private void announce() {
        timer.close();
        setRisk(false);
        ended.complete(loss());
        for (Runnable listener : new ArrayList<>(endListeners)) {
            Log.catching(listener);
            if (loop.isDamaged()) {
                // The repair continues with this listener.
                return;
            }
            endListeners.remove(listener);
        }
        repair.close();
    }

    /** After memory ran out, the client cannot know whether the program still has this hold, or has tried to release it. */
    private void giveUp() {
        if (isHeld()) {
            lose(Loss.Kind.DEADLINE_PASSED, GIVEN_UP);
        }
        announce();
    }

    /** Says whether a lost hold ended before its deadline, because memory ran out. Its holder had no warning, and may still work. */
    public boolean wasGivenUp() {
        return loss().detail().equals(GIVEN_UP);
    }

    /** Runs a task on the loop at the loss or release, unless the future is complete by then. */
    public void untilEnd(CompletableFuture<?> unless, Runnable task) {
        if (!ended.isDone()) {
            endListeners.add(task);
            Futures.always(unless, () -> endListeners.remove(task));
        } else if (!unless.isDone()) {
            task.run();
        }
    }

    /** Any thread may call this. A release is not reported. */
    public Subscription onLost(Executor executor, Consumer<? super Loss> callback) {
        if (loop.isClosed() && !isHeld() && loss().kind() != Loss.Kind.RELEASED) {
            // The loop may have stopped.
            executor.execute(() -> callback.accept(loss()));
            return () -> {};
        }
        return subscribe(executor, () -> callback.accept(loss()), (closed, call) -> untilEnd(closed, () -> {
            if (loss().kind() != Loss.Kind.RELEASED) {
                call.run();
            }
        }));
    }

    /** Any thread may call this. */
    public Subscription onAtRisk(Executor executor, Runnable callback) {
        return subscribe(executor, callback, (closed, call) -> {
            Hold source = renewed();
            source.riskListeners.add(call);
            Futures.always(closed, () -> source.riskListeners.remove(call));
            untilEnd(closed, () -> closed.complete(null));
            if (source.hasReportedRisk && isHeld()) {
                call.run();
            }
        });
    }

    private Subscription subscribe(Executor executor, Runnable callback, BiConsumer<CompletableFuture<Void>, Runnable> register) {
        AtomicBoolean isOpen = new AtomicBoolean(true);
        CompletableFuture<Void> closed = new CompletableFuture<>();
        loop.execute(() -> register.accept(closed, () -> executor.execute(() -> {
            if (isOpen.get()) {
                callback.run();
            }
        })));
        return () -> {
            isOpen.set(false);
            loop.execute(() -> closed.complete(null));
        };
    }

    /** Returns the hold whose renewals keep this one alive. */
    private Hold renewed() {
        return margin == 0 && parent != null ? parent.renewed() : this;
    }

    /** Sets the first deadline, or moves it forward unless it has passed. */
    public void extend(long until, long riskMargin) {
        long end = deadline.get();
        if (isHeld() && end != PASSED && deadline.compareAndSet(end, end == NONE ? until : Math.max(end, until))) {
            margin = riskMargin;
            lastError = "";
            tick();
        }
    }

    /** Moves the time limit of a lock in either direction, unless it has passed. Any thread may call this. */
    public void limit(long until) {
        long end = deadline.get();
        if (isHeld() && end != PASSED && deadline.compareAndSet(end, until)) {
            loop.execute(this::tick);
        }
    }

    /** Keeps the closing client from releasing this hold and its ancestors, because work still runs under it. */
    void letExpireAtClose() {
        expiresAtClose = true;
        if (parent != null) {
            parent.letExpireAtClose();
        }
    }

    public boolean expiresAtClose() {
        return expiresAtClose;
    }

    /** The loss will mention it. */
    void noteError(RuntimeException error) {
        lastError = String.valueOf(error.getMessage());
    }

    /** Reports a risk or a loss that is due, and sets the timer for the next one. A timer that is too early stays. */
    private void tick() {
        long end = deadline.get();
        if (!isHeld()) {
            return;
        }
        setRisk(margin > 0 && end - Clock.now() <= margin);
        long due = hasReportedRisk ? end : end - margin;
        if (due < timerDue) {
            timer.close();
            timerDue = due;
            timer = loop.after(due - Clock.now(), () -> {
                timerDue = NONE;
                tick();
            });
        }
    }

    private void setRisk(boolean isAtRisk) {
        if (isAtRisk != hasReportedRisk) {
            hasReportedRisk = isAtRisk;
            loop.count(Metric.LEASES_AT_RISK, isAtRisk ? 1 : -1);
            if (isAtRisk) {
                loop.log.warn(subject + " is at risk" + (lastError.isEmpty() ? "" : ": " + lastError));
                new ArrayList<>(riskListeners).forEach(Log::catching);
            }
        }
    }
}
