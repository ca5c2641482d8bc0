package io.tenure.internal.net;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static io.tenure.internal.runtime.Clock.SECOND;

/** The time limits of a request. */
public final class Pace {
    static final long HEAD_START = 300 * MILLISECOND;

    /** A little less than three head starts, because a race checks its attempts at that interval. */
    private static final long SILENCE_MAX = 850 * MILLISECOND;

    /** How long the current member has to answer before the others are asked too. */
    final long headStart;
    /** Extends the head start while the member answers other calls. Otherwise, each member would get all calls of a burst. */
    final long patience;
    final boolean isRenewal;
    public final long timeout;

    private Pace(long headStart, long patience, long timeout, boolean isRenewal) {
        this.headStart = Math.max(headStart, 5 * MILLISECOND);
        this.patience = patience;
        this.timeout = timeout;
        this.isRenewal = isRenewal;
    }

    /** Returns how long an attempt has before the same endpoint is asked again. */
    long silenceMax() {
        return isRenewal ? Math.min(Math.max(headStart, HEAD_START), SILENCE_MAX) : SILENCE_MAX;
    }

    /** For a call whose answer is useful only within a time, such as the TTL of a grant. */
    static Pace ofCall(long timeout, long usefulFor) {
        long patience = Math.min(Math.min(timeout / 2, usefulFor / 4), 2 * SECOND);
        return new Pace(Math.min(HEAD_START, patience), patience, timeout, false);
    }

    /** For a message on the connection for renewals. */
    public static Pace ofRenewal(long headStart, long timeout) {
        return new Pace(headStart, 0, timeout, true);
    }
}
