package io.tenure.internal.net;

import static io.tenure.internal.runtime.Clock.SECOND;

import com.google.protobuf.Empty;
import io.grpc.Metadata;
import io.tenure.UnavailableException;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import java.security.SecureRandom;
import java.util.concurrent.CompletableFuture;
import org.jspecify.annotations.Nullable;

/**
 * Tracks whether one connection supports write IDs. The cluster keeps a record, the receipt, of each write with an ID, so that it does not
 * apply a retry twice. etcd and its gRPC proxy do not support this.
 */
final class Receipts {
    static final Rpc<Empty, Empty> STATUS =
            Rpc.unary("etcdserverpb.Maintenance/Status", Empty.getDefaultInstance(), Empty.getDefaultInstance())
                    .withHeader("tenure-receipts", "true");

    private static final Metadata.Key<String> COUNT = Metadata.Key.of("tenure-receipt-count", Metadata.ASCII_STRING_MARSHALLER);
    private static final long COUNT_AGE_MAX = SECOND;
    private static final long ABSENCE_AGE_MAX = 10 * SECOND;
    private static final SecureRandom RANDOM = new SecureRandom();

    private final Connection connection;
    private @Nullable String count;
    private long arrivedAt;
    private long freshUntil;

    Receipts(Connection connection) {
        this.connection = connection;
    }

    boolean areKept() {
        return count != null;
    }

    /** Says whether the count, or its absence, is recent enough for a new write. */
    boolean areFresh() {
        return Clock.now() < freshUntil;
    }

    /** Returns an empty text if no receipts are kept. */
    String newWriteId() {
        return count == null ? "" : count + String.format("-%016x%016x", RANDOM.nextLong(), RANDOM.nextLong());
    }

    void note(Metadata responseHeaders) {
        String received = responseHeaders.get(COUNT);
        if (received != null) {
            count = received;
            arrivedAt = Clock.now();
            freshUntil = arrivedAt + COUNT_AGE_MAX;
        }
    }

    CompletableFuture<Receipts> refresh(long timeout) {
        long sent = Clock.now();
        return connection.send(STATUS, Empty.getDefaultInstance(), timeout).handle((status, error) -> {
            if (error != null && Futures.unwrap(error) instanceof UnavailableException) {
                throw Futures.unwrap(error);
            } else if (arrivedAt < sent) {
                count = null;
                freshUntil = Clock.now() + ABSENCE_AGE_MAX;
            }
            return this;
        });
    }

    void forget() {
        count = null;
        freshUntil = 0;
    }
}
