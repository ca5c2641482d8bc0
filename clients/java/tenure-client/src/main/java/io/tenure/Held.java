package io.tenure;

import java.time.Duration;
import java.util.function.Consumer;

/**
 * A right for a limited time. Its holder has a deadline of its own, which passes before the cluster can give the right to someone else. A
 * revoke or a broken lock is known only when the news arrives. Only the fencing token protects data then, and after a pause of the JVM.
 */
public interface Held {
    /** Returns whether it is still held. This reads the clock, and does not ask the cluster. Once false, it stays false. */
    boolean isHeld();

    /** Returns whether it is held, but renewals fail and at most a third of the TTL is left. Finish or stop the work then. */
    boolean isAtRisk();

    /** Returns how long it is held without another renewal, or zero if it is lost. */
    Duration remaining();

    /**
     * Does nothing while it is held.
     *
     * @throws LeaseLostException otherwise. For a lock, this is a {@link LockLostException}.
     */
    void check();

    /** Calls back each time it comes at risk, and at once if it is at risk now. A loss can come without this warning. */
    Subscription onAtRisk(Runnable callback);

    /**
     * Calls back once when it is lost, and at once if it is lost already. A release is no loss. The client logs the loss first. A slow
     * logger delays the callback by at most 0.5 s, and does not delay the interrupts after a loss.
     */
    Subscription onLost(Consumer<? super Loss> callback);

    /** Starts a transaction that has an effect only while this is held. Otherwise, it fails with a {@link LeaseLostException}. */
    Txn txn();
}
