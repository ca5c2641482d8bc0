package io.tenure.internal.leases;

import io.tenure.internal.net.Attempt;
import io.tenure.internal.runtime.Clock;

/** A response, and when its request was sent. Deadlines count from that time. */
public final class Answer<R> {
    public final R response;
    public final long sent;

    Answer(R response, long sent) {
        this.response = response;
        this.sent = sent;
    }

    /** For a write with an ID. Each attempt may get the response to the first one. */
    static <R> Attempt<Answer<R>> timedFromNow(Attempt<R> attempt) {
        long sent = Clock.now();
        return connection -> attempt.send(connection).thenApply(response -> new Answer<>(response, sent));
    }

    public static <R> Attempt<Answer<R>> timed(Attempt<R> attempt) {
        return connection -> {
            long sent = Clock.now();
            return attempt.send(connection).thenApply(response -> new Answer<>(response, sent));
        };
    }
}
