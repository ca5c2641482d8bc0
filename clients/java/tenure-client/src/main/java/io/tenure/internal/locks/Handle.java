package io.tenure.internal.locks;

import io.tenure.Held;
import io.tenure.Loss;
import io.tenure.Subscription;
import io.tenure.Txn;
import io.tenure.etcd.TxnRequest;
import io.tenure.etcd.TxnResponse;
import io.tenure.internal.keys.TxnBuilder;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.Hold;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Loop;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.function.Consumer;

/** What the handles for leases and locks have in common. Any thread may use a handle. */
public abstract class Handle implements Held {
    final Loop loop;
    final Hold hold;
    /** Runs the callbacks of the program for this hold. */
    final Executor alarms;

    Handle(Core core, Hold hold) {
        loop = core.loop;
        alarms = task -> core.loop.alarms().execute(() -> core.work.runCallback(hold, task));
        this.hold = hold;
    }

    /** Says whether only this handle was given up, while others still have the hold. */
    boolean isDetached() {
        return false;
    }

    /** Runs on the loop. */
    abstract CompletableFuture<TxnResponse> commit(TxnRequest txn);

    @Override
    public boolean isHeld() {
        return !isDetached() && hold.isHeld();
    }

    @Override
    public boolean isAtRisk() {
        return !isDetached() && hold.isAtRisk();
    }

    @Override
    public Duration remaining() {
        return Duration.ofNanos(isDetached() ? 0 : hold.remaining());
    }

    @Override
    public void check() {
        hold.check();
        if (isDetached()) {
            throw hold.errorOf(Loss.Kind.RELEASED);
        }
    }

    @Override
    public Subscription onAtRisk(Runnable callback) {
        return hold.onAtRisk(alarms, Arguments.present("callback", callback));
    }

    @Override
    public Subscription onLost(Consumer<? super Loss> callback) {
        return hold.onLost(this::runAfterLog, Arguments.present("callback", callback));
    }

    /** The callback may end the JVM, so the message about the loss must be written first. */
    private void runAfterLog(Runnable callback) {
        long lostAt = Clock.now();
        alarms.execute(() -> {
            loop.log.flush(lostAt);
            callback.run();
        });
    }

    @Override
    public Txn txn() {
        return new TxnBuilder(loop, txn -> {
            check();
            return commit(txn);
        });
    }
}
