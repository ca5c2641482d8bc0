package io.tenure.internal.web;

import static io.tenure.internal.runtime.Clock.SECOND;
import static java.util.Objects.requireNonNull;

import io.tenure.LeaseInfo;
import io.tenure.TenureException;
import io.tenure.Watch;
import io.tenure.etcd.Event;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.ResponseHeader;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Watches;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.LeaseFeed;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Feed;
import io.tenure.internal.runtime.Futures;
import io.tenure.web.WebSession;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/**
 * Watches the web sessions of a namespace for a {@link SessionListener}. The watch of their keys has all changes, with the content. Only a
 * second watch, of their leases, tells an expiry from a deletion. It misses the leases that end while the client is disconnected.
 */
final class SessionFeed implements Watches.Listener {
    /** How long the deletion of a key waits for the end of its lease. */
    private static final long CAUSE_TIMEOUT = 3 * SECOND;
    /** About 10 MB. Only a listener that is this far behind gets expiries as deletions. */
    private static final int CAUSES_MAX = 100_000;

    private final Core core;
    private final Namespace namespace;
    private final SessionListener listener;
    /** Says for each lease whether it has expired. The watch that learns of the end first adds the entry. */
    private final Map<Long, CompletableFuture<Boolean>> causes = new LinkedHashMap<>();
    /** The calls of the listener, in order. Each stays for at most the timeout above. */
    private final Deque<Call> pending = new ArrayDeque<>();
    private @Nullable Feed feed;
    private long reached;

    private SessionFeed(Core core, Namespace namespace, SessionListener listener) {
        this.core = core;
        this.namespace = namespace;
        this.listener = listener;
    }

    static CompletableFuture<Watch> start(Core core, Namespace namespace, SessionListener listener) {
        SessionFeed sessions = new SessionFeed(core, namespace, listener);
        return core.store.revision(KeyRange.prefix(namespace.sessions())).thenCompose(now ->
                LeaseFeed.start(core.cluster, namespace.sessions(), sessions::noteEnd).thenApply(leases -> sessions.watch(now, leases)));
    }

    private Watch watch(ResponseHeader now, Watch leases) {
        reached = now.getRevision();
        // This watch can lag behind, so it has a stream of its own.
        Watches watches = new Watches(core.cluster);
        Feed keys = new Feed(core.loop, "the watch of web sessions",
                self -> watches.add(KeyRange.prefix(namespace.sessions()), now.getClusterId(), reached, this));
        Futures.always(keys.ended(), leases::close);
        Futures.onFailure(leases.ended(), error -> core.loop.execute(() -> keys.fail(error)));
        // A pending call may have lost its timer, and would hold back all later ones.
        Futures.always(keys.ended(), core.loop.onRepair(() -> keys.fail(new TenureException("the JVM ran out of memory")))::close);
        feed = keys;
        return keys;
    }

    /** Runs on a thread for callbacks. */
    private void noteEnd(LeaseInfo lease) {
        boolean hasExpired = lease.state() == LeaseInfo.State.EXPIRED;
        if (hasExpired || lease.state() == LeaseInfo.State.REVOKED) {
            core.loop.execute(() -> causeOf(lease.id()).complete(hasExpired));
        }
    }

    private CompletableFuture<Boolean> causeOf(long lease) {
        CompletableFuture<Boolean> cause = causes.computeIfAbsent(lease, id -> new CompletableFuture<>());
        if (causes.size() > CAUSES_MAX) {
            causes.remove(causes.keySet().iterator().next());
        }
        return cause;
    }

    @Override
    public boolean needsPreviousValues() {
        return true;
    }

    @Override
    public void changed(List<Event> events, long revision) {
        reached = revision;
        events.stream().collect(Collectors.groupingBy(event -> event.getKv().getModRevision(), LinkedHashMap::new, Collectors.toList()))
                .values().forEach(this::reportRevision);
    }

    private void reportRevision(List<Event> events) {
        List<KeyValue> added = new ArrayList<>();
        List<KeyValue> removed = new ArrayList<>();
        for (Event event : events) {
            if (event.getType() == Event.EventType.DELETE && event.hasPrevKv()) {
                removed.add(event.getPrevKv());
            } else if (event.getType() == Event.EventType.DELETE) {
                core.loop.log.warn("cannot report the end of " + Arguments.quote(event.getKv().getKey()) + ": its content is compacted");
            } else if (event.getKv().getVersion() == 1) {
                added.add(event.getKv());
            }
        }
        // Only a rotation does both in one revision.
        if (added.size() == 1 && removed.size() == 1) {
            report(added.get(0), Futures.done(), session -> listener.rotated(Document.parse(namespace, removed.get(0)).id(), session));
        } else {
            removed.forEach(this::reportEnd);
            added.forEach(stored -> report(stored, Futures.done(), listener::created));
        }
    }

    private void reportEnd(KeyValue last) {
        CompletableFuture<Boolean> hasExpired = causeOf(last.getLease());
        core.loop.unless(hasExpired, CAUSE_TIMEOUT, () -> hasExpired.complete(false));
        Futures.always(hasExpired, () -> causes.remove(last.getLease()));
        report(last, hasExpired, session -> {
            if (hasExpired.join()) {
                listener.expired(session);
            } else {
                listener.deleted(session);
            }
        });
    }

    private void report(KeyValue stored, CompletableFuture<?> ready, Consumer<WebSession> method) {
        pending.add(new Call(stored, ready, method));
        Futures.always(ready, () -> {
            while (!pending.isEmpty() && pending.element().ready.isDone()) {
                Call call = pending.remove();
                requireNonNull(feed).add(call.stored.getSerializedSize(), () -> call.method.accept(Document.parse(namespace, call.stored)));
            }
        });
    }

    @Override
    public void failed(TenureException error) {
        requireNonNull(feed).fail(error);
    }

    private static final class Call {
        final KeyValue stored;
        final CompletableFuture<?> ready;
        final Consumer<WebSession> method;

        Call(KeyValue stored, CompletableFuture<?> ready, Consumer<WebSession> method) {
            this.stored = stored;
            this.ready = ready;
            this.method = method;
        }
    }
}
