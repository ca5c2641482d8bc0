package io.tenure.internal.net;

import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.UnsupportedException;
import io.tenure.etcd.TxnRequest;
import io.tenure.etcd.TxnResponse;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import io.tenure.v1.RunRequest;
import java.util.concurrent.CompletableFuture;

/**
 * Sends the small transactions of a connection on open streams, which cost less than calls. At first and after an error, it uses calls
 * until a probe succeeds. etcd lacks the method. Behind a proxy, the server refuses it, or the proxy returns any error, or nothing.
 */
public final class TxnStreams {
    private static final Rpc<RunRequest, TxnResponse> RUN =
            Rpc.stream("tenure.v1.Transactions/Run", RunRequest.getDefaultInstance(), TxnResponse.getDefaultInstance());
    private static final RunRequest PROBE = RunRequest.newBuilder().setTxn(TxnRequest.getDefaultInstance()).build();
    private static final long PROBE_INTERVAL = 10 * SECOND;
    /** HTTP/2 recommends at least this limit. With a lower one, idle streams could block all other calls. */
    private static final int STREAM_LIMIT_MIN = 100;
    /** The limit of the server. */
    private static final int MESSAGE_BYTES_MAX = 16 << 10;
    /** Waits leave some streams to the releases that they wait for. */
    private static final int WAITS_MAX = Connection.IDLE_STREAMS_MAX * 3 / 4;
    /** Idle streams are closed at this interval, because servers and proxies limit the streams of a connection. */
    private static final long CLOSE_INTERVAL = SECOND;

    private final Loop loop;
    private final Connection connection;
    private int busyCount;
    private long nextProbe;
    private boolean works;
    private boolean closesLater;

    TxnStreams(Loop loop, Connection connection) {
        this.loop = loop;
        this.connection = connection;
    }

    public CompletableFuture<TxnResponse> send(TxnRequest txn, long timeout) {
        if (!works && Clock.now() >= nextProbe && connection.streamLimit() >= STREAM_LIMIT_MIN) {
            nextProbe = Clock.now() + PROBE_INTERVAL;
            sendOnStream(PROBE, PROBE_INTERVAL).thenRun(() -> works = true);
        }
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
        // Behind a proxy, a new stream can reach a server that lacks this method, such as etcd.
        return Futures.recover(sendOnStream(request, timeout), UnsupportedException.class, error -> run(request, timeout));
    }

    private CompletableFuture<TxnResponse> sendOnStream(RunRequest request, long timeout) {
        CompletableFuture<TxnResponse> response = connection.send(RUN, request, timeout);
        busyCount++;
        return response.whenComplete((value, error) -> ended(error == null));
    }

    private boolean fits(RunRequest request, int busyMax) {
        return works && busyCount < busyMax && request.getSerializedSize() <= MESSAGE_BYTES_MAX;
    }

    private void ended(boolean hasSucceeded) {
        works &= hasSucceeded;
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
