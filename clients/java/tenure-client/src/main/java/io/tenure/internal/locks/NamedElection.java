package io.tenure.internal.locks;

import com.google.protobuf.ByteString;
import io.tenure.ClosedException;
import io.tenure.Election;
import io.tenure.Leader;
import io.tenure.Leadership;
import io.tenure.LockLostException;
import io.tenure.Loss;
import io.tenure.StoreFullException;
import io.tenure.UnknownOutcomeException;
import io.tenure.Watch;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.Hold;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Blocking;
import io.tenure.internal.runtime.Clock;
import java.util.concurrent.CompletableFuture;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/** Implements the public {@link Election}. An election is a lock whose holder is the leader. */
public final class NamedElection implements Election {
    /** The pause before the next campaign, after one has failed or its term has ended. */
    private static final long CAMPAIGN_PAUSE_MILLIS = 200;

    private final Sessions sessions;
    private final Core core;
    private final ByteString name;

    public NamedElection(Sessions sessions, String name) {
        this.sessions = sessions;
        this.name = Arguments.lockName(name);
        core = sessions.core;
    }

    @Override
    public Leadership campaign(String value) throws InterruptedException {
        LockSpec spec = new LockSpec(name, Arguments.claimValue(value));
        return Blocking.await(() -> core.loop.submit(sessions.nestedCalls.guard(spec, call(spec)), LockHandle::discard));
    }

    @Override
    public CompletableFuture<Leadership> campaignAsync(String value) {
        return core.loop.submit(call(new LockSpec(name, Arguments.claimValue(value))), LockHandle::discard);
    }

    private Function<CompletableFuture<Void>, CompletableFuture<Leadership>> call(LockSpec spec) {
        Thread caller = Thread.currentThread();
        return cancelled -> LockCall.run(sessions, spec, Clock.FOREVER, cancelled)
                .thenApply(held -> new LeadershipHandle(held.handTo(caller, sessions.nestedCalls)));
    }

    @Override
    public void lead(String value, Work work) throws InterruptedException {
        Arguments.present("work", work);
        BooleanSupplier mustEnd = core.work.stopCheck();
        while (!mustEnd.getAsBoolean()) {
            Leadership leadership = tryCampaign(value);
            if (leadership != null && serve((LeadershipHandle) leadership, work, mustEnd)) {
                return;
            }
            Thread.sleep(CAMPAIGN_PAUSE_MILLIS);
        }
    }

    private @Nullable Leadership tryCampaign(String value) throws InterruptedException {
        try {
            return campaign(value);
        } catch (StoreFullException | UnknownOutcomeException e) {
            core.loop.log.warn("campaigning again for " + Arguments.quote(name) + ": " + e.getMessage());
            return null;
        } catch (ClosedException e) {
            return null;
        }
    }

    /** Runs one term. Returns whether the work has ended by itself. */
    private static boolean serve(LeadershipHandle leadership, Work work, BooleanSupplier mustEnd) throws InterruptedException {
        try {
            return TermThread.run(() -> runUntilStopped(leadership, work, mustEnd));
        } finally {
            resign(leadership);
        }
    }

    private static boolean runUntilStopped(LeadershipHandle leadership, Work work, BooleanSupplier mustEnd) throws InterruptedException {
        Interrupter interrupter = new Interrupter();
        leadership.hold.onAtRisk(leadership.loop.interrupts(), interrupter::fire);
        leadership.hold.onLost(leadership.loop.interrupts(), loss -> interrupter.fire());
        try {
            // In this order, a stop either finds the work, or the check sees the stop.
            leadership.coverWork(interrupter::fire);
            leadership.own();
            if (leadership.isAtRisk() || !leadership.isHeld() || mustEnd.getAsBoolean()) {
                return false;
            }
            work.run(leadership);
            return !wasStopped(leadership, interrupter, mustEnd);
        } catch (InterruptedException | RuntimeException e) {
            if (!wasStopped(leadership, interrupter, mustEnd)) {
                throw e;
            }
            return false;
        } finally {
            interrupter.stop();
        }
    }

    /** The work can notice the loss, the risk or the closed client before the interrupt has come. */
    private static boolean wasStopped(LeadershipHandle leadership, Interrupter interrupter, BooleanSupplier mustEnd) {
        Hold hold = leadership.hold;
        return interrupter.stop() || mustEnd.getAsBoolean()
                || (hold.isHeld() ? hold.isAtRisk() : hold.loss().kind() != Loss.Kind.RELEASED);
    }

    private static void resign(Leadership leadership) {
        try {
            leadership.close();
        } catch (LockLostException e) {
            // The work has ended, so the loss no longer matters.
        }
    }

    @Override
    public CompletableFuture<@Nullable Leader> leaderAsync() {
        return core.loop.submit(() -> LeaderFeed.load(core, name).thenApply(queue -> LeaderFeed.leaderIn(name, queue)));
    }

    @Override
    public CompletableFuture<Watch> observeAsync(Consumer<@Nullable Leader> listener) {
        Arguments.present("listener", listener);
        return core.loop.submit(
                cancelled -> LeaderFeed.load(core, name).thenApply(queue -> new LeaderFeed(core, name, queue, listener).feed),
                Watch::close);
    }
}
