// A lease of tenure.v1 that renews itself, with the deadline of docs/reference/clients.md.
// Each renewal opens a stream, so this does not scale to thousands of leases.
package example;

import example.Loss.Cause;
import example.TenureException.Kind;
import io.grpc.Status;
import io.grpc.stub.StreamObserver;
import io.tenure.v1.End;
import io.tenure.v1.GrantRequest;
import io.tenure.v1.GrantResponse;
import io.tenure.v1.KeepAliveRequest;
import io.tenure.v1.KeepAliveResponse;
import io.tenure.v1.Lease;
import io.tenure.v1.ListRequest;
import io.tenure.v1.ListResponse;
import io.tenure.v1.NewLease;
import io.tenure.v1.Result;
import io.tenure.v1.RevokeRequest;
import io.tenure.v1.RevokeResponse;
import io.tenure.v1.State;
import java.nio.charset.StandardCharsets;
import java.security.SecureRandom;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

public final class Session implements AutoCloseable {
    private static final SecureRandom RANDOM = new SecureRandom();

    private final Cluster cluster;
    private final long id;
    private final long clusterId;
    private final long ttlMs;
    private final CompletableFuture<Loss> lost = new CompletableFuture<>();
    /** Opens when the session is lost or closed. */
    private final CountDownLatch ended = new CountDownLatch(1);
    private volatile long deadline;
    private volatile String lastError = "no answer";

    /** A response, and the value of System.nanoTime() before its request was sent. */
    private record Timed<T>(long sent, T response) {}

    /** {@code holder} is a name for people to read, such as "orders-api@node-7". */
    public static Session open(Cluster cluster, String holder, Duration ttl) throws InterruptedException {
        if (ttl.compareTo(Duration.ofMillis(100)) < 0 || ttl.toDays() > 365) {
            throw new IllegalArgumentException("the TTL must be between 100 ms and 365 days, not " + ttl);
        }
        if (holder.getBytes(StandardCharsets.UTF_8).length > 256) {
            throw new IllegalArgumentException("the holder must have at most 256 bytes");
        }
        // With an ID of our own, the request is safe to repeat.
        NewLease lease = NewLease.newBuilder().setId(RANDOM.nextLong(1, Long.MAX_VALUE)).setTtlMs(ttl.toMillis()).setHolder(holder).build();
        GrantRequest request = GrantRequest.newBuilder().addLeases(lease).build();
        Timed<GrantResponse> granted = cluster.call(member -> {
            long sent = System.nanoTime();
            return member.<GrantResponse>leases((stub, reply) -> stub.grant(request, reply)).thenApply(r -> new Timed<>(sent, r));
        });
        Result result = granted.response().getResults(0);
        if (result.hasRefusal()) {
            Status status = Status.fromCodeValue(result.getRefusal().getCode());
            throw TenureException.of(status.withDescription(result.getRefusal().getMessage()).asException());
        }
        long deadline = deadline(granted.sent(), result.getLease().getRemainingMs());
        Session session = new Session(cluster, lease, granted.response().getHeader().getClusterId(), deadline);
        background(session::keepAlive);
        return session;
    }

    private Session(Cluster cluster, NewLease lease, long clusterId, long deadline) {
        this.cluster = cluster;
        this.id = lease.getId();
        this.ttlMs = lease.getTtlMs();
        this.clusterId = clusterId;
        this.deadline = deadline;
    }

    /** The margins allow for clocks that run at different rates. */
    static long deadline(long sent, long remainingMs) {
        return sent + remainingMs * 990_000 - 5_000_000;
    }

    public long id() {
        return id;
    }

    /** The time until the deadline. Zero is final. It reads the clock, because after a pause no other thread may have run yet. */
    public synchronized Duration remaining() {
        long nanos = deadline - System.nanoTime();
        if (nanos <= 0) {
            lose("the lease was not renewed before its deadline", () -> new Cause(Loss.Kind.DEADLINE_PASSED, lastError));
        }
        return ended.getCount() == 0 ? Duration.ZERO : Duration.ofNanos(nanos);
    }

    public boolean isHeld() {
        return !remaining().isZero();
    }

    /** Calls back once, on a new thread, even if the session is already lost. Closing is not a loss. */
    public void onLost(Consumer<Loss> callback) {
        lost.thenAccept(loss -> background(() -> callback.accept(loss)));
    }

    /** Revokes the lease. If that fails, the lease expires, because it is no longer renewed. */
    @Override
    public void close() {
        synchronized (this) {
            remaining();
            ended.countDown();
        }
        // The lookup must not find our own revoke.
        Optional.ofNullable(lost.getNow(null)).ifPresent(Loss::cause);
        RevokeRequest request = RevokeRequest.newBuilder().addIds(id).setReason("closed by its holder").build();
        boolean interrupted = Thread.interrupted();
        try {
            cluster.call(member -> member.<RevokeResponse>leases((stub, reply) -> stub.revoke(request, reply))
                .thenApply(r -> fromOurCluster(r.getHeader().getClusterId(), r)));
        } catch (TenureException error) {
            System.getLogger(Session.class.getName()).log(System.Logger.Level.WARNING, "revoke failed: " + error.getMessage());
        } catch (InterruptedException error) {
            interrupted = true;
        }
        if (interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    private void keepAlive() {
        Duration patience = Duration.ofMillis(Math.min(ttlMs / 18, 1000) + Math.min(ttlMs / 50, 200));
        try {
            while (isHeld()) {
                long pause = (long) (remaining().toNanos() / 3 * RANDOM.nextDouble(0.85, 1));
                if (ended.await(Math.max(pause, 1_000_000), TimeUnit.NANOSECONDS)) {
                    return;
                }
                try {
                    accept(cluster.call(patience, deadline, this::renew));
                } catch (TenureException error) {
                    lastError = error.getMessage();
                }
            }
        } catch (InterruptedException error) {
            lose("the thread that renews the lease was interrupted", () -> new Cause(Loss.Kind.UNKNOWN, error.toString()));
        }
    }

    private CompletableFuture<Timed<KeepAliveResponse>> renew(Member member) {
        long sent = System.nanoTime();
        return member.<KeepAliveResponse>leases((stub, reply) -> {
            StreamObserver<KeepAliveRequest> stream = stub.keepAlive(reply);
            stream.onNext(KeepAliveRequest.newBuilder().addIds(id).build());
            stream.onCompleted();
        }).thenApply(r -> new Timed<>(sent, fromOurCluster(r.getHeader().getClusterId(), r)));
    }

    private synchronized void accept(Timed<KeepAliveResponse> answer) {
        KeepAliveResponse response = answer.response();
        Lease exception = response.getExceptionsCount() == 0 ? null : response.getExceptions(0);
        if (response.getRefusedCount() > 0) {
            lastError = "the user may not renew the lease";
        } else if (exception != null && exception.getState() == State.STATE_UNSPECIFIED) {
            lose("the lease has ended", () -> end().orElse(new Cause(Loss.Kind.UNKNOWN, "the cluster has forgotten the lease")));
        } else if (isHeld()) {
            long next = deadline(answer.sent(), exception == null ? ttlMs : exception.getRemainingMs());
            deadline += Math.max(0, next - deadline);
            lastError = "no answer";
        }
    }

    /** Why the lease has ended. Empty if it is alive or forgotten. */
    Optional<Cause> end() throws InterruptedException {
        ListRequest request = ListRequest.newBuilder().addIds(id).setEnded(true).build();
        ListResponse response = cluster.call(member -> member.<ListResponse>leases((stub, reply) -> stub.list(request, reply))
            .thenApply(r -> fromOurCluster(r.getHeader().getClusterId(), r)));
        return response.getLeasesList().stream().findFirst().map(Lease::getEnd).map(end ->
            new Cause(end.getCause() == End.Cause.REVOKED_BY_CLIENT ? Loss.Kind.REVOKED : Loss.Kind.EXPIRED, end.getReason()));
    }

    /** Only the first loss counts. */
    synchronized void lose(String message, Callable<Cause> lookup) {
        if (ended.getCount() == 0) {
            return;
        }
        ended.countDown();
        Loss loss = new Loss(message);
        lost.complete(loss);
        background(() -> {
            try {
                loss.cause.complete(lookup.call());
            } catch (Exception error) {
                loss.cause.complete(new Cause(Loss.Kind.UNKNOWN, error.toString()));
            }
        });
    }

    void requireHeld(String what) {
        if (!isHeld()) {
            throw new TenureException(Kind.LOST, what + (lost.isDone() ? " is lost: " + lost.join() : " is closed"), null);
        }
    }

    /** An answer from another cluster says nothing about the lease. */
    <T> T fromOurCluster(long answeredBy, T response) {
        if (answeredBy != clusterId) {
            throw Status.UNAVAILABLE.withDescription("an endpoint belongs to another cluster").asRuntimeException();
        }
        return response;
    }

    static void background(Runnable task) {
        Thread thread = new Thread(task, "tenure");
        thread.setDaemon(true);
        thread.start();
    }
}
