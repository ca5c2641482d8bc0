package io.tenure;

import io.tenure.internal.runtime.Blocking;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/** A lock whose candidates have values, such as their addresses, and whose holder others can observe. */
public interface Election {
    /** What a leader does. */
    @FunctionalInterface
    interface Work {
        /** Must return when its thread is interrupted. */
        void run(Leadership leadership) throws InterruptedException;
    }

    /** Waits until this candidate leads, like {@link DistributedLock#acquire()}. */
    default Leadership campaign(String value) throws InterruptedException {
        return Blocking.await(() -> campaignAsync(value));
    }

    /** Like {@link #campaign}, without blocking. Cancel the future to withdraw. */
    CompletableFuture<Leadership> campaignAsync(String value);

    /**
     * Runs the work on a new thread whenever this candidate leads. If the leadership is at risk or lost, it interrupts the work,
     * waits until that has ended, and campaigns again. If the work returns or throws for another reason, it resigns and does the same.
     *
     * <p>To stop it, interrupt the calling thread or close the client. Both interrupt the work, and this call waits until it has ended.
     * Closing the client never hands the leadership over while the work runs: see {@link Tenure#close}.
     */
    void lead(String value, Work work) throws InterruptedException;

    /** Returns the current leader, or null. */
    default @Nullable Leader leader() {
        return Blocking.join(leaderAsync());
    }

    /** Like {@link #leader}, without blocking. */
    CompletableFuture<@Nullable Leader> leaderAsync();

    /** Reports the current leader, and then each change of the leader or its value. Null means that nobody leads. */
    default Watch observe(Consumer<@Nullable Leader> listener) {
        return Blocking.join(observeAsync(listener));
    }

    /** Like {@link #observe}, without blocking. */
    CompletableFuture<Watch> observeAsync(Consumer<@Nullable Leader> listener);
}
