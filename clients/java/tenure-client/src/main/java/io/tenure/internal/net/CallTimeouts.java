package io.tenure.internal.net;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static io.tenure.internal.runtime.Clock.SECOND;

/** The time limits of a request. */
public final class CallTimeouts {
    static final long HEDGE_DELAY = 300 * MILLISECOND;

    /** A little less than three hedge delays, because a hedged call checks its attempts at that interval. */
    private static final long SILENCE_MAX = 850 * MILLISECOND;

    /** How long the current member has to answer before the others are asked too. */
    final long hedgeDelay;
    /** Extends the hedge delay while the member answers other calls. Otherwise, each member would get all calls of a burst. */
    final long hedgeDelayMax;
    final boolean isRenewal;
    public final long timeout;

    private CallTimeouts(long hedgeDelay, long hedgeDelayMax, long timeout, boolean isRenewal) {
        this.hedgeDelay = Math.max(hedgeDelay, 5 * MILLISECOND);
        this.hedgeDelayMax = hedgeDelayMax;
        this.timeout = timeout;
        this.isRenewal = isRenewal;
    }

    /** Returns how long an attempt has before the same endpoint is asked again. */
    long silenceMax() {
        return isRenewal ? Math.min(Math.max(hedgeDelay, HEDGE_DELAY), SILENCE_MAX) : SILENCE_MAX;
    }

    /** For a call whose answer is useful only within a time, such as the TTL of a grant. */
    static CallTimeouts ofCall(long timeout, long usefulFor) {
        long hedgeDelayMax = Math.min(Math.min(timeout / 2, usefulFor / 4), 2 * SECOND);
        return new CallTimeouts(Math.min(HEDGE_DELAY, hedgeDelayMax), hedgeDelayMax, timeout, false);
    }

    /** For a read of many keys. Copies of it would add most to the load of a slow cluster, so they come late. */
    static CallTimeouts ofLoad(long timeout) {
        return new CallTimeouts(Math.min(timeout / 2, 2500 * MILLISECOND), 0, timeout, false);
    }

    /** For a message on the connection for renewals. */
    public static CallTimeouts ofRenewal(long hedgeDelay, long timeout) {
        return new CallTimeouts(hedgeDelay, 0, timeout, true);
    }
}
