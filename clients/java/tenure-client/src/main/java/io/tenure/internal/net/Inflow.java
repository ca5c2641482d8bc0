package io.tenure.internal.net;

import static io.tenure.internal.runtime.Clock.MILLISECOND;

import io.grpc.CallOptions;
import io.grpc.ClientStreamTracer;
import io.grpc.Metadata;
import io.tenure.internal.runtime.Clock;

/** Notes when the bytes of one stream arrive, so that a slow link does not look silent. gRPC calls it on the client's event loop. */
final class Inflow extends ClientStreamTracer {
    /** A message that pauses for longer has stalled. */
    private static final long PAUSE_MAX = 1500 * MILLISECOND;
    /** A message that takes longer also delays the other streams of its connection. */
    private static final long SLOW = 100 * MILLISECOND;

    private final Connection connection;
    private long beganAt;
    private long arrivingUntil;

    Inflow(Connection connection) {
        this.connection = connection;
    }

    CallOptions addTo(CallOptions options) {
        return options.withStreamTracerFactory(new ClientStreamTracer.Factory() {
            @Override
            public ClientStreamTracer newClientStreamTracer(StreamInfo info, Metadata headers) {
                return Inflow.this;
            }
        });
    }

    /** Says whether a message has begun, and is making progress. */
    boolean isArriving() {
        return Clock.now() < arrivingUntil;
    }

    @Override
    public void inboundMessage(int number) {
        beganAt = Clock.now();
    }

    @Override
    public void inboundWireSize(long bytes) {
        long now = Clock.now();
        arrivingUntil = now + PAUSE_MAX;
        connection.heardAt = now;
        if (now - beganAt > SLOW) {
            connection.congestedUntil = arrivingUntil;
        }
    }

    @Override
    public void inboundMessageRead(int number, long wireBytes, long bytes) {
        arrivingUntil = 0;
    }
}
