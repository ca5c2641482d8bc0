package io.tenure.internal.net;

import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.UnavailableException;
import io.tenure.internal.runtime.Clock;
import java.util.concurrent.CompletableFuture;

/** One request on a connection, until its response has arrived. */
final class Transfer<R> {
    /** The slowest link that the client allows for. */
    static final int BYTES_PER_SECOND = 64 << 10;

    final CompletableFuture<R> response = new CompletableFuture<>();
    final long sentAt = Clock.now();
    final int bytes;

    private final Stream<?, R> stream;
    private final long uploadedAt;

    /** The request shares the link with {@code bytesAhead} of earlier ones. */
    Transfer(Stream<?, R> stream, int bytes, long bytesAhead) {
        this.stream = stream;
        this.bytes = bytes;
        uploadedAt = sentAt + (bytes + bytesAhead) / BYTES_PER_SECOND * SECOND;
    }

    /** Says whether a slow link can explain why the response is missing. */
    boolean isInTransit() {
        return !response.isDone() && (Clock.now() < uploadedAt || stream.inflow.isArriving());
    }

    void abandon() {
        if (!response.isDone()) {
            stream.close();
            response.completeExceptionally(new UnavailableException("no answer in time"));
        }
    }
}
