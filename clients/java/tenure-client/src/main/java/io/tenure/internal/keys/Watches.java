package io.tenure.internal.keys;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static io.tenure.internal.runtime.Clock.SECOND;
import static java.util.Objects.requireNonNull;

import com.google.protobuf.ByteString;
import io.tenure.CompactedException;
import io.tenure.Subscription;
import io.tenure.TenureException;
import io.tenure.UnavailableException;
import io.tenure.etcd.Event;
import io.tenure.etcd.WatchCancelRequest;
import io.tenure.etcd.WatchCreateRequest;
import io.tenure.etcd.WatchProgressRequest;
import io.tenure.etcd.WatchRequest;
import io.tenure.etcd.WatchResponse;
import io.tenure.internal.net.Cluster;
import io.tenure.internal.net.Errors;
import io.tenure.internal.net.ResumableStream;
import io.tenure.internal.net.Rpc;
import io.tenure.internal.net.Stream;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.Predicate;
import org.jspecify.annotations.Nullable;

/**
 * Watches of keys that share a stream. Each resumes after the last revision that it has reported. The stream stays open for a while
 * without watches, because servers close connections that cancel many streams.
 */
public final class Watches implements Subscription {
    /** Gets nothing after its watch is closed, or has failed. */
    public interface Listener {
        /** Gets whole revisions, and the last one of them. Without events, only the revision has advanced. */
        void changed(List<Event> events, long revision);

        /** Gets an error that retries cannot fix. A {@link CompactedException} says that the keys must be read again. */
        void failed(TenureException error);

        /** Says that the server has created the watch. This repeats on each new stream. */
        default void created() {}

        /** Follows a heartbeat. The watch has had all changes that were acknowledged before this time. */
        default void confirmed(long time) {}

        /** Says whether events must also have the key as it was before. */
        default boolean needsPreviousValues() {
            return false;
        }

        /** Says whether someone waits for the changes. The client then probes a member whose heartbeat is overdue. */
        default boolean isAwaited() {
            return true;
        }
    }

    private static final Rpc<WatchRequest, WatchResponse> WATCH =
            Rpc.stream("etcdserverpb.Watch/Watch", WatchRequest.getDefaultInstance(), WatchResponse.getDefaultInstance());
    /** Without heartbeats or its progress, a quiet watch could not resume after a compaction. */
    private static final long PROGRESS_INTERVAL = 4 * SECOND;
    private static final long REFUSED_PAUSE = SECOND;
    /** Further watches wait, so that the loop does not write thousands of requests at once. */
    private static final int CREATING_MAX = 256;
    private static final ByteString PING_KEY = ByteString.copyFromUtf8("ping");
    /** Every server refuses this empty range. A request for progress gets no response from etcd's proxy, or before the first revision. */
    private static final WatchRequest PING =
            WatchRequest.newBuilder().setCreateRequest(WatchCreateRequest.newBuilder().setKey(PING_KEY).setRangeEnd(PING_KEY)).build();

    private final Cluster cluster;
    private final Map<Long, Entry> entries = new LinkedHashMap<>();
    private final Set<Entry> unsent = new LinkedHashSet<>();
    /** The member had no memory for these. They are sent again on the same stream, so that the other watches continue. */
    private final Set<Entry> refused = new LinkedHashSet<>();
    /** The requests without a response, in their order. A refusal does not name its watch. */
    private final Deque<Entry> creating = new ArrayDeque<>();
    /** The watches of the current stream, by the IDs in its responses. */
    private final Map<Long, Entry> created = new LinkedHashMap<>();
    private @Nullable ResumableStream<WatchRequest, WatchResponse> resumable;
    private @Nullable Stream<WatchRequest, WatchResponse> stream;
    private Subscription timer = () -> {};
    private Subscription repair = () -> {};
    private CompletableFuture<Long> nextResponse = new CompletableFuture<>();
    private long openedAt;
    private long heartbeatDue;
    /** When the current stream got its first heartbeat, and the time in the last one that covered all watches. */
    private long firstHeartbeatAt = Long.MAX_VALUE;
    private long confirmedAt = Long.MIN_VALUE;
    /** A ping is never sent together with another create request, because their refusals look the same. */
    private boolean isPinging;
    private long lastId;
    /** etcd's gRPC proxy chooses its own IDs, and responds in any order. So it gets one request at a time. */
    private boolean acceptsIds;

    public Watches(Cluster cluster) {
        this.cluster = cluster;
    }

    /** Reports the changes after a revision of this cluster. */
    public Subscription add(KeyRange keyRange, long clusterId, long revision, Listener listener) {
        Entry entry = new Entry(++lastId, keyRange, clusterId, revision, listener);
        entries.put(entry.id, entry);
        unsent.add(entry);
        if (resumable == null) {
            resumable = new ResumableStream<>(cluster, WATCH, new Reader());
            repair = cluster.loop.onRepair(this::tickLater);
            tickLater();
        }
        if (listener.isAwaited()) {
            cluster.monitor();
        }
        sendUnsent();
        return () -> cancel(entry);
    }

    /**
     * Returns a time up to which the watches have reported all changes, or {@code Long.MIN_VALUE}. It needs one stream with heartbeats
     * since before a read, because the data may be replaced between two streams.
     */
    public long confirmedAfter(long readAt) {
        return firstHeartbeatAt <= readAt ? confirmedAt : Long.MIN_VALUE;
    }

    private void cancel(Entry entry) {
        if (entries.remove(entry.id) != null && !unsent.remove(entry) && !refused.remove(entry)
                && created.remove(entry.idOnStream, entry)) {
            sendCancel(entry.idOnStream);
        }
    }

    private void sendCancel(long idOnStream) {
        if (stream != null) {
            stream.send(WatchRequest.newBuilder().setCancelRequest(WatchCancelRequest.newBuilder().setWatchId(idOnStream)).build());
        }
    }

    /** Completes a future at the first change that matters, or if the history is compacted. The watch ends with the future. */
    public void signal(KeyRange keyRange, long clusterId, long revision, Predicate<Event> matters, CompletableFuture<Void> changed) {
        signal(keyRange, clusterId, revision, matters, changed, true);
    }

    /** Like {@link #signal}, for a change that nobody waits for. It costs no probes. */
    public void guard(KeyRange keyRange, long clusterId, long revision, Predicate<Event> matters, CompletableFuture<Void> changed) {
        signal(keyRange, clusterId, revision, matters, changed, false);
    }

    private void signal(KeyRange keyRange, long clusterId, long revision, Predicate<Event> matters, CompletableFuture<Void> changed,
            boolean isAwaited) {
        Futures.always(changed, add(keyRange, clusterId, revision, new Listener() {
            @Override
            public boolean isAwaited() {
                return isAwaited;
            }

            @Override
            public void changed(List<Event> events, long reached) {
                if (events.stream().anyMatch(matters)) {
                    changed.complete(null);
                }
            }

            @Override
            public void failed(TenureException error) {
                if (error instanceof CompactedException) {
                    changed.complete(null);
                } else {
                    changed.completeExceptionally(error);
                }
            }
        })::close);
    }

    /** Asks for the revision that the watches have reached. There is no answer while one of them lags behind. */
    public void requestProgress() {
        if (!entries.isEmpty()) {
            ask(WatchRequest.newBuilder().setProgressRequest(WatchProgressRequest.getDefaultInstance()).build());
        }
    }

    /** Completes when a stream has responded, with the time at which it was opened. Its server has not restarted since then. */
    public CompletableFuture<Long> confirmStream() {
        sendPing();
        return nextResponse;
    }

    /** Says whether a slow link can explain why the stream is silent. */
    public boolean isDelayed() {
        return resumable != null && resumable.isDelayed();
    }

    private void sendPing() {
        if (!isPinging && creating.isEmpty()) {
            isPinging = true;
            ask(PING);
        }
    }

    private void ask(WatchRequest request) {
        if (stream != null) {
            // The time asks for heartbeats.
            stream.send(request.toBuilder().setClientClockMs(Math.max(Clock.now() / MILLISECOND, 1)).build());
            requireNonNull(resumable).expectResponse();
        }
    }

    /** Ends all watches. A later one opens a new stream. */
    @Override
    public void close() {
        if (resumable != null) {
            resumable.close();
        }
        timer.close();
        repair.close();
        resumable = null;
        stream = null;
        entries.clear();
        unsent.clear();
        refused.clear();
        creating.clear();
        created.clear();
    }

    private void tickLater() {
        long idBefore = lastId;
        timer.close();
        timer = cluster.loop.after(PROGRESS_INTERVAL, () -> {
            if (entries.isEmpty() && lastId == idBefore) {
                close();
            } else {
                if (Clock.now() >= heartbeatDue) {
                    requestProgress();
                }
                tickLater();
            }
        });
    }

    private void sendUnsent() {
        Iterator<Entry> waiting = unsent.iterator();
        while (stream != null && !isPinging && waiting.hasNext() && creating.size() < (acceptsIds ? CREATING_MAX : 1)) {
            Entry entry = waiting.next();
            waiting.remove();
            creating.add(entry);
            ask(WatchRequest.newBuilder().setCreateRequest(WatchCreateRequest.newBuilder()
                    .setWatchId(entry.id).setKey(entry.keyRange.key).setRangeEnd(entry.keyRange.end)
                    .setStartRevision(entry.reached + 1).setPrevKv(entry.listener.needsPreviousValues())).build());
        }
    }

    private final class Reader implements ResumableStream.Listener<WatchRequest, WatchResponse> {
        @Override
        public void opened(Stream<WatchRequest, WatchResponse> opened) {
            stream = opened;
            openedAt = Clock.now();
            firstHeartbeatAt = Long.MAX_VALUE;
            isPinging = false;
            creating.clear();
            created.clear();
            refused.clear();
            acceptsIds = false;
            unsent.addAll(entries.values());
            sendUnsent();
        }

        @Override
        public boolean isAwaited() {
            return entries.values().stream().anyMatch(entry -> entry.listener.isAwaited());
        }

        @Override
        public void ping() {
            sendPing();
        }

        @Override
        public void received(WatchResponse response) {
            // A refused watch has not checked the data of its new server.
            boolean confirms = !response.getCanceled() || (isPinging && response.getCreated());
            dispatch(response);
            if (response.hasHeartbeat()) {
                heartbeatDue = Clock.now() + Cluster.HEARTBEAT_OVERDUE;
                firstHeartbeatAt = Math.min(firstHeartbeatAt, Clock.now());
                if (created.size() == entries.size()) {
                    confirmedAt = Math.min(Clock.fromMillis(response.getHeartbeat().getConfirmedAtMs()), Clock.now());
                }
                cluster.noteHeartbeat();
            }
            if (confirms && refused.isEmpty()) {
                CompletableFuture<Long> awaited = nextResponse;
                nextResponse = new CompletableFuture<>();
                awaited.complete(openedAt);
            }
        }

        private void dispatch(WatchResponse response) {
            if (response.getCreated()) {
                isPinging = false;
                Entry entry = creating.poll();
                if (entry != null && !response.getCanceled()) {
                    register(entry, response.getWatchId());
                }
                deliver(entry, response);
                sendUnsent();
            } else if (response.getWatchId() >= 0) {
                deliver(created.get(response.getWatchId()), response);
            } else {
                new ArrayList<>(created.values()).forEach(entry -> deliver(entry, response));
            }
        }

        private void register(Entry entry, long idOnStream) {
            entry.idOnStream = idOnStream;
            acceptsIds = idOnStream == entry.id;
            if (entries.containsKey(entry.id)) {
                created.put(idOnStream, entry);
            } else {
                sendCancel(idOnStream);
            }
        }

        private void deliver(@Nullable Entry entry, WatchResponse response) {
            if (entry == null || !entries.containsKey(entry.id)) {
                return;
            }
            long answering = response.getHeader().getClusterId();
            if (entry.mayHaveGap || response.getCompactRevision() != 0 || (answering != 0 && answering != entry.clusterId)) {
                fail(entry, new CompactedException("the changes after revision " + entry.reached + " are gone; read the keys again"));
            } else if (response.getCanceled()) {
                TenureException error = requireNonNull(stream).errorOfWatch(response.getCancelReason());
                if (Errors.isOverload(error)) {
                    repeatLater(entry);
                } else if (error instanceof UnavailableException) {
                    requireNonNull(resumable).reopen();
                } else {
                    fail(entry, error);
                }
            } else if (response.getCreated()) {
                if (response.getHeader().getRevision() < entry.reached) {
                    checkRevision(entry);
                }
                entry.listener.created();
            } else {
                List<Event> events = response.getEventsList();
                long revision =
                        events.isEmpty() ? response.getHeader().getRevision() : events.get(events.size() - 1).getKv().getModRevision();
                entry.reached = Math.max(entry.reached, revision);
                entry.mayHaveGap = true;
                entry.listener.changed(events, entry.reached);
                entry.mayHaveGap = cluster.loop.isDamaged();
                if (response.hasHeartbeat() && !entry.mayHaveGap) {
                    entry.listener.confirmed(Math.min(Clock.fromMillis(response.getHeartbeat().getConfirmedAtMs()), Clock.now()));
                }
            }
        }

        private void repeatLater(Entry entry) {
            refused.add(entry);
            cluster.loop.after(REFUSED_PAUSE, () -> {
                if (refused.remove(entry)) {
                    unsent.add(entry);
                    sendUnsent();
                }
            });
        }

        /** Tells a member that lags behind from a cluster that has lost data. The latter would silently wait for the old revision. */
        private void checkRevision(Entry entry) {
            long reached = entry.reached;
            Predicate<RuntimeException> repeats = error -> error instanceof UnavailableException && entries.containsKey(entry.id);
            cluster.loop.retry(() -> new Store(cluster).revision(entry.keyRange), repeats).thenAccept(now -> {
                if (now.getRevision() < reached && entries.containsKey(entry.id)) {
                    fail(entry, new CompactedException("the cluster has lost revision " + reached + "; read the keys again"));
                }
            });
        }

        private void fail(Entry entry, TenureException error) {
            cancel(entry);
            entry.listener.failed(error);
        }

        @Override
        public void ended(TenureException error) {
            List<Entry> failed = new ArrayList<>(entries.values());
            close();
            failed.forEach(entry -> entry.listener.failed(error));
        }
    }

    private static final class Entry {
        final long id;
        final KeyRange keyRange;
        final long clusterId;
        final Listener listener;
        long reached;
        long idOnStream;
        /** Says that an error, such as a full heap, has aborted the listener. */
        boolean mayHaveGap;

        Entry(long id, KeyRange keyRange, long clusterId, long reached, Listener listener) {
            this.id = id;
            this.keyRange = keyRange;
            this.clusterId = clusterId;
            this.reached = reached;
            this.listener = listener;
        }
    }
}
