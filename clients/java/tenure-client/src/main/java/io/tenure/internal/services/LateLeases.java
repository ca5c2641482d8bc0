package io.tenure.internal.services;

import static io.tenure.internal.runtime.Arguments.quote;
import static io.tenure.internal.runtime.Clock.SECOND;
import static java.util.Objects.requireNonNull;
import static java.util.concurrent.CompletableFuture.completedFuture;

import io.tenure.Subscription;
import io.tenure.TenureException;
import io.tenure.UnsupportedException;
import io.tenure.internal.cache.ObservedCopy;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.LeaseFeed;
import io.tenure.internal.net.ResumableStream;
import io.tenure.internal.net.Stream;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.v1.Lease;
import io.tenure.v1.ListRequest;
import io.tenure.v1.State;
import io.tenure.v1.WatchRequest;
import io.tenure.v1.WatchResponse;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/**
 * Tracks which instances of a service have a late lease: its TTL has run out, but its grace period has not. If such a lease ends, it counts
 * as late until the deletion of its key has arrived too.
 */
final class LateLeases implements ResumableStream.Listener<WatchRequest, WatchResponse> {
    private static final long NOT_ENDED = Long.MAX_VALUE;

    private final Core core;
    private final Scope scope;
    private final ObservedCopy keys;
    private final Runnable changed;
    /** Has the revision at which each late lease has ended. */
    private final Map<Long, Long> ends = new HashMap<>();
    /** The leases that have changed during the current read. For them, the watch knows best. */
    private @Nullable Set<Long> newer;
    /** Counts the gaps in the watch. A read from before the last one is useless. */
    private long gapCount;
    private boolean isNewStream;
    private boolean hasWarned;
    private Subscription source = () -> {};
    private @Nullable Stream<WatchRequest, WatchResponse> stream;
    /** When the stream last responded. Without heartbeats, it counts as working until it ends. */
    private long worksUntil;
    /** Since when changes may be missing. */
    private long completeUntil = Clock.now();

    LateLeases(Core core, Scope scope, ObservedCopy keys, Runnable changed) {
        this.core = core;
        this.scope = scope;
        this.keys = keys;
        this.changed = changed;
    }

    /** Call it before reading the keys, because a late lease that ended in between would look healthy. etcd has no late leases. */
    static CompletableFuture<Set<Long>> read(Core core, Scope scope) {
        ListRequest request = ListRequest.newBuilder().setKeyPrefix(scope.instances).setState(State.LATE).build();
        CompletableFuture<Set<Long>> ids =
                core.calls.list(request).thenApply(found -> found.getLeasesList().stream().map(Lease::getId).collect(Collectors.toSet()));
        return Futures.recover(ids, UnsupportedException.class, error -> completedFuture(Collections.emptySet()));
    }

    void start(Set<Long> late) {
        late.forEach(id -> ends.put(id, NOT_ENDED));
        watch();
    }

    void restart() {
        close();
        watch();
    }

    private void watch() {
        source = new ResumableStream<>(core.cluster, LeaseFeed.WATCH, this);
    }

    Set<Long> ids() {
        ends.values().removeIf(end -> end <= keys.revision());
        return new HashSet<>(ends.keySet());
    }

    long completeUntil() {
        return completeUntil;
    }

    @Override
    public void opened(Stream<WatchRequest, WatchResponse> stream) {
        noteGap();
        this.stream = stream;
        isNewStream = true;
        stream.send(WatchRequest.newBuilder().setKeyPrefix(scope.instances).build());
    }

    @Override
    public void received(WatchResponse response) {
        response.getLeasesList().forEach(this::note);
        worksUntil = requireNonNull(stream).hasHeartbeats() ? Clock.now() : Long.MAX_VALUE;
        if (isNewStream || response.getHistoryLost()) {
            isNewStream = false;
            readAgain();
        } else if (newer == null) {
            completeUntil = worksUntil;
            if (response.getLeasesCount() == 0) {
                // A heartbeat changes only the age of the list.
                changed.run();
            }
        }
    }

    private void note(Lease lease) {
        if (newer != null) {
            newer.add(lease.getId());
        }
        if (lease.getState() == State.LATE) {
            ends.put(lease.getId(), NOT_ENDED);
            changed.run();
        } else if (lease.hasEnd()) {
            ends.replace(lease.getId(), lease.getEnd().getRevision());
        } else if (ends.remove(lease.getId()) != null) {
            changed.run();
        }
    }

    private void readAgain() {
        noteGap();
        long gap = gapCount;
        Set<Long> seen = new HashSet<>();
        newer = seen;
        // The copy must have lost the keys of the late leases that have ended.
        Futures.when(read(core, scope).thenCompose(late -> keys.refresh().thenApply(done -> late)), late -> {
            if (gap == gapCount) {
                ends.keySet().retainAll(seen);
                late.stream().filter(id -> !seen.contains(id)).forEach(id -> ends.put(id, NOT_ENDED));
                newer = null;
                hasWarned = false;
                completeUntil = worksUntil;
                changed.run();
            }
        }, error -> {
            if (gap == gapCount) {
                ended(error instanceof TenureException ? (TenureException) error : new TenureException(error.toString(), error));
            }
        });
    }

    private void noteGap() {
        gapCount++;
        completeUntil = Math.min(completeUntil, keys.confirmedAt());
    }

    @Override
    public void ended(TenureException error) {
        close();
        source = core.loop.after(SECOND, this::watch);
        if (error instanceof UnsupportedException) {
            completeUntil = Long.MAX_VALUE;
        } else if (!hasWarned) {
            hasWarned = true;
            core.loop.log.warn("cannot follow the leases of " + quote(scope.instances) + ": " + error.getMessage());
        }
    }

    void close() {
        noteGap();
        source.close();
    }
}
