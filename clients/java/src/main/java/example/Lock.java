// A fair lock on jetcd, by the rules for claims in docs/reference/clients.md. Each lock has a session of its own. So threads exclude each other
// like processes, and revoking the lease removes the claim even if the request that creates it is still on its way.
package example;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import example.Loss.Cause;
import example.TenureException.Kind;
import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.KeyValue;
import io.etcd.jetcd.Txn;
import io.etcd.jetcd.Watch;
import io.etcd.jetcd.kv.GetResponse;
import io.etcd.jetcd.kv.TxnResponse;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.grpc.Context;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.UnaryOperator;

public final class Lock implements AutoCloseable {
    /** A watch can fail, or be on a member that hangs. So the keys are also read at this interval. */
    private static final long REREAD_NANOS = TimeUnit.SECONDS.toNanos(2);

    private final Cluster cluster;
    private final Session session;
    private final String name;
    private final ByteSequence prefix;
    private final ByteSequence key;
    private final Semaphore wake = new Semaphore(0);
    private long token;

    /** Waits up to {@code wait} in the queue; with zero, it takes only a free lock. After a failure, it leaves the queue. */
    public static Lock acquire(Cluster cluster, String name, String holder, Duration ttl, Duration wait) throws InterruptedException {
        if (List.of(name.split("/", -1)).contains("") || name.contains("\0")) {
            throw new IllegalArgumentException("a lock needs a name like locks/orders, without empty segments or zero bytes: " + name);
        }
        if (wait.isNegative()) {
            throw new IllegalArgumentException("the time to wait must not be negative: " + wait);
        }
        long start = System.nanoTime();
        Lock lock = new Lock(cluster, Session.open(cluster, holder, ttl), name);
        try {
            lock.onLost(loss -> lock.wake.release());
            lock.enter();
            long revision = lock.awaitTurn(start, TimeUnit.NANOSECONDS.convert(wait));
            Session.background(() -> lock.watchClaim(revision));
            return lock;
        } catch (InterruptedException | RuntimeException error) {
            lock.close();
            throw error;
        }
    }

    private Lock(Cluster cluster, Session session, String name) {
        this.cluster = cluster;
        this.session = session;
        this.name = name;
        prefix = ByteSequence.from(name + "/", UTF_8);
        key = ByteSequence.from(name + "/" + Long.toHexString(session.id()), UTF_8);
    }

    /** The fencing token. It is higher than that of every earlier holder. */
    public long token() {
        return token;
    }

    public long leaseId() {
        return session.id();
    }

    /** The time until the deadline, or zero if the lock is lost or closed. */
    public Duration remaining() {
        return session.remaining();
    }

    public boolean isHeld() {
        return session.isHeld();
    }

    /** Calls back once, on a new thread, even if the lock is already lost. Closing is not a loss. */
    public void onLost(Consumer<Loss> callback) {
        session.onLost(callback);
    }

    /** A condition for your own transactions. It is false once the cluster has taken the lock away. */
    public Cmp guard() {
        return new Cmp(key, Cmp.Op.EQUAL, CmpTarget.createRevision(token));
    }

    /** Applies the operations only if the lock is still held. It does not retry, because a write may not be safe to repeat. */
    public TxnResponse commit(Op... operations) throws InterruptedException {
        session.requireHeld(name);
        try {
            return requireClaim(cluster.etcd().getKVClient().txn().If(guard()).Then(operations).commit().get());
        } catch (ExecutionException error) {
            TenureException failure = TenureException.of(error.getCause());
            if (failure.kind() != Kind.UNREACHABLE) {
                throw failure;
            }
            throw new TenureException(Kind.OUTCOME_UNKNOWN, "the write may have been applied: " + failure.getMessage(), failure);
        }
    }

    @Override
    public void close() {
        session.close();
        wake.release();
    }

    private void enter() throws InterruptedException {
        Op read = Op.get(key, GetOption.DEFAULT);
        Op create = Op.put(key, ByteSequence.EMPTY, PutOption.builder().withLeaseId(session.id()).build());
        Cmp isMissing = new Cmp(key, Cmp.Op.EQUAL, CmpTarget.createRevision(0));
        try {
            TxnResponse response = repeat(txn -> txn.If(isMissing).Then(create, read).Else(read));
            token = response.getGetResponses().get(0).getKvs().get(0).getCreateRevision();
        } catch (TenureException error) {
            session.requireHeld(name);
            throw error;
        }
    }

    /** Returns a revision at which the lock is ours. */
    private long awaitTurn(long start, long waitNanos) throws InterruptedException {
        // Mostly, the first key is the claim ahead. If it belongs to another lock, read all keys.
        int limit = 1;
        while (true) {
            GetOption older = GetOption.builder().isPrefix(true).withMaxCreateRevision(token - 1).withLimit(limit)
                .withSortField(GetOption.SortTarget.CREATE).withSortOrder(GetOption.SortOrder.DESCEND).build();
            TxnResponse response;
            try {
                response = requireClaim(repeat(txn -> txn.If(guard()).Then(Op.get(prefix, older))));
            } catch (TenureException error) {
                session.requireHeld(name);
                if (error.kind() == Kind.UNREACHABLE && System.nanoTime() - start < waitNanos) {
                    continue;
                }
                throw error;
            }
            session.requireHeld(name);
            GetResponse keys = response.getGetResponses().get(0);
            Optional<KeyValue> ahead = keys.getKvs().stream().filter(this::isInQueue).findFirst();
            long left = waitNanos - (System.nanoTime() - start);
            if (ahead.isEmpty() && !keys.isMore()) {
                return response.getHeader().getRevision();
            } else if (ahead.isEmpty()) {
                limit = 0;
            } else if (left <= 0) {
                throw new TenureException(Kind.TIMEOUT, name + " is still held. See `tenure lock who " + name + "`", null);
            } else {
                awaitDeletion(response.getHeader().getRevision(), Math.min(left, REREAD_NANOS), key, ahead.get().getKey());
            }
        }
    }

    /** Skips the keys of locks with longer names, but not those of etcd's RWMutex. */
    private boolean isInQueue(KeyValue other) {
        String rest = other.getKey().substring(prefix.size()).toString(ISO_8859_1);
        boolean isPermits = other.getLease() == 0 && other.getValue().toString(ISO_8859_1).matches("[0-9]+");
        return !(rest.contains("/") || rest.contains("\0") || isPermits) || rest.matches("(read|write)/[0-9]{19}");
    }

    private void watchClaim(long heldAt) {
        long revision = heldAt;
        while (isHeld()) {
            try {
                awaitDeletion(revision, REREAD_NANOS, key);
                if (isHeld()) {
                    revision = requireClaim(repeat(txn -> txn.If(guard()))).getHeader().getRevision();
                }
            } catch (TenureException error) {
                // A loss is already reported. After other errors, the deadline decides.
                continue;
            } catch (InterruptedException error) {
                session.lose("the thread that watches the lock was interrupted", () -> new Cause(Loss.Kind.UNKNOWN, error.toString()));
            }
        }
    }

    /** Returns when a key is deleted after the revision, when the lock is lost or closed, or after the time. */
    private void awaitDeletion(long revision, long nanos, ByteSequence... keys) throws InterruptedException {
        WatchOption option = WatchOption.builder().withRevision(revision + 1).withNoPut(true).withRequireLeader(true).build();
        List<Watch.Watcher> watchers = new ArrayList<>();
        // Closing a watcher only half-closes its stream. Closing this context ends it.
        try (Context.CancellableContext streams = Context.ROOT.withCancellation()) {
            try {
                for (ByteSequence watched : keys) {
                    streams.run(() -> watchers.add(cluster.etcd().getWatchClient().watch(watched, option, events -> wake.release())));
                }
            } catch (RuntimeException error) {
                // jetcd throws if the cluster was closed.
                session.lose("the lock cannot be watched", () -> new Cause(Loss.Kind.UNKNOWN, error.toString()));
            }
            try {
                wake.tryAcquire(nanos, TimeUnit.NANOSECONDS);
                wake.drainPermits();
            } finally {
                watchers.forEach(Watch.Watcher::close);
            }
        }
    }

    private TxnResponse requireClaim(TxnResponse guarded) {
        if (!guarded.isSucceeded()) {
            session.lose("its key was deleted", this::whyDeleted);
            session.requireHeld(name);
        }
        return guarded;
    }

    private Cause whyDeleted() throws InterruptedException {
        Optional<Cause> end = session.end();
        if (end.isPresent()) {
            return end.get();
        }
        Op read = Op.get(ByteSequence.from(name + "\0broken " + token, UTF_8), GetOption.DEFAULT);
        try {
            List<KeyValue> reason = repeat(txn -> txn.Then(read)).getGetResponses().get(0).getKvs();
            return new Cause(Loss.Kind.BROKEN, reason.isEmpty() ? "" : reason.get(0).getValue().toString(UTF_8));
        } catch (TenureException error) {
            return new Cause(Loss.Kind.BROKEN, "the reason cannot be read: " + error.getMessage());
        }
    }

    /** Runs a transaction that is safe to repeat. */
    private TxnResponse repeat(UnaryOperator<Txn> build) throws InterruptedException {
        return cluster.call(member -> build.apply(member.etcd.getKVClient().txn()).commit()
            .thenApply(response -> session.fromOurCluster(response.getHeader().getClusterId(), response)));
    }
}
