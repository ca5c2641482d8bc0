package io.tenure.internal.recipes;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.Subscription;
import io.tenure.etcd.ResponseHeader;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.leases.Core;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.LongConsumer;
import java.util.function.Supplier;

/**
 * Repeats an operation after each change. Without heartbeats, it also does so every few seconds, because a watch then shows neither an
 * outage nor a restore.
 */
public final class Rounds implements Subscription {
    private static final long INTERVAL = 5 * SECOND;
    /** Keeps a fight with another writer from flooding the cluster. */
    private static final long SPACING = 100 * MILLISECOND;
    private static final long ERROR_PAUSE = 500 * MILLISECOND;

    private final Core core;
    private final Supplier<CompletableFuture<Void>> round;
    private final Consumer<RuntimeException> failed;
    /** Gets a time at which the result of the last round was still current. */
    private final LongConsumer confirmed;
    private CompletableFuture<Void> due = new CompletableFuture<>();
    private Subscription repair = () -> {};
    /** Steps from before a repair must not continue beside the new ones. */
    private int repairCount;
    private boolean isClosed;

    public Rounds(Core core, Supplier<CompletableFuture<Void>> round, Consumer<RuntimeException> failed, LongConsumer confirmed) {
        this.core = core;
        this.round = round;
        this.failed = failed;
        this.confirmed = confirmed;
    }

    /** Call it once. */
    public void start() {
        if (!isClosed) {
            repair = core.loop.onRepair(this::restart);
            run(repairCount);
        }
    }

    private void restart() {
        repairCount++;
        wake();
        runAfter(ERROR_PAUSE, repairCount);
    }

    private void runAfter(long pause, int repairsBefore) {
        core.loop.after(pause, () -> run(repairsBefore));
    }

    private void run(int repairsBefore) {
        if (isClosed || repairCount != repairsBefore) {
            return;
        }
        long began = Clock.now();
        long earliest = began + SPACING;
        due = new CompletableFuture<>();
        Futures.when(Futures.start(round).thenCompose(done -> {
            wakeUnlessConfirmed(began);
            return due;
        }), woken -> runAfter(Math.max(earliest - Clock.now(), 0), repairsBefore), error -> {
            wake();
            if (!isClosed) {
                failed.accept(error);
                runAfter(ERROR_PAUSE, repairsBefore);
            }
        });
    }

    private void wakeUnlessConfirmed(long roundBegan) {
        core.loop.unless(due, INTERVAL, () -> {
            long confirmedAt = core.watches.confirmedAfter(roundBegan);
            if (confirmedAt > Clock.now() - INTERVAL) {
                confirmed.accept(confirmedAt);
                wakeUnlessConfirmed(roundBegan);
            } else {
                wake();
            }
        });
    }

    /** Asks for another round after the current one. */
    public void wake() {
        due.complete(null);
    }

    /** Asks for another round when keys change after this response. It lasts until the next round. */
    public void wakeAtChange(KeyRange keyRange, ResponseHeader after) {
        if (!due.isDone()) {
            core.watches.signal(keyRange, after.getClusterId(), after.getRevision(), event -> true, due);
        }
    }

    @Override
    public void close() {
        isClosed = true;
        repair.close();
        wake();
    }
}
