package io.tenure.internal.net;

import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.UnavailableException;
import io.tenure.etcd.AuthenticateRequest;
import io.tenure.etcd.AuthenticateResponse;
import io.tenure.etcd.TxnRequest;
import io.tenure.etcd.TxnResponse;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import io.tenure.v1.KeyChange;
import io.tenure.v1.RunRequest;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/** Sends requests to a member that answers. */
public final class Cluster {
    /** After this time without a heartbeat, a client that waits for a stream probes its member. They come every 2 s. */
    public static final long HEARTBEAT_OVERDUE = 3 * SECOND;

    /** A firewall may have forgotten a connection that was idle for longer. */
    private static final long IDLE_MAX = 5 * SECOND;
    private static final int CALLS_MAX = 64;
    /** Large writes have their own queue. Many of them at once would delay renewals for seconds. */
    private static final int LARGE_WRITES_MAX = 2;
    private static final int LARGE_WRITE_BYTES = 96 << 10;

    public final Loop loop;
    public final long timeout;

    final Members members;

    private final Login login;
    private final Limiter limiter;
    private final Limiter largeWrites;
    private final WriteIds writeIds;
    private final Home home;
    private long heartbeatDue;
    private CompletableFuture<?> check = Futures.done();
    /** Completes when the next probe has ended. */
    private CompletableFuture<Void> probed = Futures.done();

    public Cluster(Loop loop, List<Endpoint> endpoints, Login login, long timeout) {
        this.loop = loop;
        this.login = login;
        this.timeout = timeout;
        members = new Members(loop, login, endpoints);
        home = new Home(members, () -> login.ensure(this::authenticate));
        limiter = new Limiter(loop, timeout, CALLS_MAX);
        largeWrites = new Limiter(loop, timeout, LARGE_WRITES_MAX);
        writeIds = new WriteIds(loop, this);
        loop.onRepair(this::repair);
        loop.execute(() -> members.all.forEach(member -> member.calls.connect().thenAccept(this::prefetchCount)));
    }

    /** Saves the first write a round trip. Without a login, the member would refuse the call. */
    private void prefetchCount(Connection connection) {
        if (!login.hasPassword()) {
            connection.receipts.refresh(timeout);
        }
    }

    /** Sends a request that is safe to repeat. */
    public <Q, R> CompletableFuture<R> call(Rpc<Q, R> rpc, Q request) {
        Attempt<R> attempt = connection -> connection.send(rpc, request, timeout);
        return limiter.pass(left -> newHedgedCall(CallTimeouts.ofCall(left, Clock.FOREVER), attempt).runAndCancelLosers());
    }

    /** Like {@link #call(Rpc, Object)}, for a read of many keys. */
    public <Q, R> CompletableFuture<R> load(Rpc<Q, R> rpc, Q request) {
        Attempt<R> attempt = connection -> connection.send(rpc, request, timeout);
        return limiter.pass(left -> newHedgedCall(CallTimeouts.ofLoad(left), attempt).runAndCancelLosers());
    }

    public <T> CompletableFuture<T> call(Attempt<T> attempt) {
        return call(Clock.FOREVER, attempt);
    }

    /** Asks other members earlier if the answer is useful only for a short time. */
    public <T> CompletableFuture<T> call(long usefulFor, Attempt<T> attempt) {
        return limiter.pass(left -> hedged(CallTimeouts.ofCall(left, usefulFor), attempt));
    }

    /** Like {@link #call}. While the client is closing, it overtakes the waiting calls, whose callers have already got an error. */
    public <T> CompletableFuture<T> cleanUp(Attempt<T> attempt) {
        return loop.isClosed() ? hedged(defaultTimeouts(), attempt) : call(attempt);
    }

    /** Like {@link #call}, but never waits behind other calls. */
    public <T> CompletableFuture<T> hedged(CallTimeouts timeouts, Attempt<T> attempt) {
        return newHedgedCall(timeouts, attempt).run();
    }

    /** Like {@link #hedged}, but needs no login while a stream of this method is idle. The server keeps it open after a new password. */
    public <T> CompletableFuture<T> renew(Rpc<?, ?> rpc, CallTimeouts timeouts, Attempt<T> attempt) {
        home.moveIfDue();
        return new HedgedCall<>(loop, members, timeouts, () -> {
            Connection connection = members.current().renewals.established();
            return connection != null && connection.hasIdleStream(rpc) ? Futures.done() : login.ensure(this::authenticate);
        }, attempt).run();
    }

    <T> HedgedCall<T> newHedgedCall(CallTimeouts timeouts, Attempt<T> attempt) {
        return new HedgedCall<>(loop, members, timeouts, () -> login.ensure(this::authenticate), attempt);
    }

    private CompletableFuture<AuthenticateResponse> authenticate(AuthenticateRequest request) {
        return new HedgedCall<>(loop, members, defaultTimeouts(), Futures::done,
                connection -> connection.send(Login.AUTHENTICATE, request, timeout)).run();
    }

    /** Lets the current member wait before a read. The result is empty if it cannot do that, fails, or does not answer soon. */
    public CompletableFuture<Optional<TxnResponse>> tryReadAfter(KeyChange change, TxnRequest read) {
        RunRequest request = RunRequest.newBuilder().setTxn(read).setWaitFor(change).build();
        Connection connection = members.current().calls.established();
        if (connection == null || !connection.transactions.mayWait(request)) {
            return CompletableFuture.completedFuture(Optional.empty());
        }
        CompletableFuture<Optional<TxnResponse>> result =
                connection.transactions.run(request, timeout).handle((response, error) -> Optional.ofNullable(response));
        loop.unless(result, CallTimeouts.HEDGE_DELAY, () -> result.complete(Optional.empty()));
        return result;
    }

    /** Sends a write that survives a failover. If the member keeps no receipts, the ID is empty, and the write is sent only once. */
    public <T> CompletableFuture<T> onceWithId(int bytes, Function<String, Attempt<T>> withId) {
        Limiter queue = bytes > LARGE_WRITE_BYTES ? largeWrites : limiter;
        return queue.pass(left -> writeIds.send(Clock.now() + left, Clock.FOREVER, false, withId));
    }

    /** Like {@link #call}, but late attempts do nothing, unless the ID is empty. */
    public <T> CompletableFuture<T> callWithId(long usefulFor, Function<String, Attempt<T>> withId) {
        return limiter.pass(left -> writeIds.send(Clock.now() + left, usefulFor, true, withId));
    }

    /** Repeats a write only if it was certainly not applied. */
    <T> CompletableFuture<T> sendOnce(long end, Attempt<T> attempt) {
        return loop.retry(() -> connectionForWrite(end - Clock.now()).thenCompose(connection -> write(connection, attempt)),
                error -> error instanceof Errors.Declined && Clock.now() < end);
    }

    /** If there is a reason to doubt the current member, it must answer a probe first. */
    private CompletableFuture<Connection> connectionForWrite(long left) {
        Connection current = members.current().calls.established();
        boolean isInUse = current != null && Clock.now() - current.heardAt < IDLE_MAX;
        boolean isTrusted = isInUse && check.isDone() && !check.isCompletedExceptionally();
        CallTimeouts timeouts = CallTimeouts.ofCall(left, Clock.FOREVER);
        if (isTrusted) {
            return hedged(timeouts, CompletableFuture::completedFuture);
        }
        CompletableFuture<Connection> found = find(timeouts);
        // If each write replaced the check, concurrent writes would never see one succeed.
        check = check.isDone() ? found : check;
        return found;
    }

    private <T> CompletableFuture<T> write(Connection connection, Attempt<T> attempt) {
        CompletableFuture<T> answer = attempt.send(connection);
        // If the member hangs, the next write goes to another one.
        loop.unless(answer, CallTimeouts.HEDGE_DELAY, this::checkMember);
        return Futures.recover(answer, UnavailableException.class, error -> {
            checkMember();
            throw Errors.isUnanswered(error) ? Errors.unknownOutcome(connection.endpoint, error) : error;
        });
    }

    private void checkMember() {
        if (check.isDone()) {
            check = find();
        }
    }

    /** Makes a member that has a quorum the current one, and returns its endpoint. */
    public CompletableFuture<String> ping() {
        return find().thenApply(connection -> connection.endpoint.toString());
    }

    CompletableFuture<Connection> find() {
        return find(defaultTimeouts());
    }

    private CompletableFuture<Connection> find(CallTimeouts timeouts) {
        return newHedgedCall(timeouts, connection -> connection.probe(timeout).thenApply(answer -> connection)).runAndCancelLosers();
    }

    private CallTimeouts defaultTimeouts() {
        return CallTimeouts.ofCall(timeout, Clock.FOREVER);
    }

    /** Says whether a renewal could be sent without waiting for a connection. */
    public boolean isReadyToRenew() {
        return members.current().renewals.established() != null;
    }

    /** A member sends them only while it has a quorum. */
    public void noteHeartbeat() {
        heartbeatDue = Clock.now() + HEARTBEAT_OVERDUE;
        home.moveIfDue();
    }

    public boolean hasHeartbeats() {
        return Clock.now() < heartbeatDue;
    }

    /** An open stream does not show that its member answers. So if a heartbeat is overdue, one probe runs for all of them. */
    public void monitor() {
        if (probed.isDone() && members.followers.stream().anyMatch(Members.Follower::isAwaited)) {
            CompletableFuture<Void> next = new CompletableFuture<>();
            probed = next;
            long delay = hasHeartbeats() ? heartbeatDue - Clock.now() : HEARTBEAT_OVERDUE;
            loop.unless(next, delay, () -> Futures.always(hasHeartbeats() ? Futures.done() : find(), () -> {
                next.complete(null);
                monitor();
            }));
        }
    }

    private void repair() {
        login.reset();
        check = Futures.done();
        probed.complete(null);
        monitor();
    }

    /** The program calls it, never the loop. */
    public void close() {
        loop.close(timeout, () -> members.all.forEach(member -> {
            member.calls.close();
            member.renewals.close();
        }));
    }
}
