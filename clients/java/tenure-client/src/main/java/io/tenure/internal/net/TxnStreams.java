package io.tenure.internal.net;

import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.UnsupportedException;
import io.tenure.etcd.TxnRequest;
import io.tenure.etcd.TxnResponse;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import io.tenure.v1.RunRequest;
import java.util.concurrent.CompletableFuture;

/** Sends the small transactions of a connection on open streams, which cost less than calls. etcd and older servers get calls. */
public final class TxnStreams {
    private static final Rpc<RunRequest, TxnResponse> RUN =
            Rpc.stream("tenure.v1.Transactions/Run", RunRequest.getDefaultInstance(), TxnResponse.getDefaultInstance());
    /** The limit of the server. */
    private static final int MESSAGE_BYTES_MAX = 16 << 10;
    /** Waits leave some streams to the releases that they wait for. */
    private static final int WAITS_MAX = Connection.IDLE_STREAMS_MAX * 3 / 4;
    /** Idle streams are closed at this interval, because servers and proxies limit the streams of a connection. */
    private static final long CLOSE_INTERVAL = SECOND;

    private final Loop loop;
    private final Connection connection;
    private int busyCount;
    private boolean isUnsupported;
    private boolean closesLater;

    TxnStreams(Loop loop, Connection connection) {
        this.loop = loop;
        this.connection = connection;
    }

    public CompletableFuture<TxnResponse> send(TxnRequest txn, long timeout) {
        return run(RunRequest.newBuilder().setTxn(txn).build(), timeout);
    }

    /** Says whether the server would wait with this request. */
    boolean mayWait(RunRequest request) {
        return fits(request, WAITS_MAX);
    }

    CompletableFuture<TxnResponse> run(RunRequest request, long timeout) {
        if (!fits(request, Connection.IDLE_STREAMS_MAX)) {
            return connection.send(Rpc.TXN, request.getTxn(), timeout);
        }
        CompletableFuture<TxnResponse> response = connection.send(RUN, request, timeout);
        busyCount++;
        return Futures.recover(response.whenComplete((value, error) -> ended()), UnsupportedException.class, error -> {
            isUnsupported = true;
            return run(request, timeout);
        });
    }

    private boolean fits(RunRequest request, int busyMax) {
        return !isUnsupported && busyCount < busyMax && request.getSerializedSize() <= MESSAGE_BYTES_MAX;
    }

    private void ended() {
        busyCount--;
        if (!closesLater) {
            closesLater = true;
            loop.after(CLOSE_INTERVAL, () -> {
                closesLater = false;
                connection.closeIdleStreams(RUN);
            });
        }
    }
}
