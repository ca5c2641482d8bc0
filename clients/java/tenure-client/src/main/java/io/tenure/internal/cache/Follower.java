package io.tenure.internal.cache;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.Subscription;
import io.tenure.TenureException;
import io.tenure.UnavailableException;
import io.tenure.etcd.Event;
import io.tenure.etcd.ResponseHeader;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Watches;
import io.tenure.internal.leases.Core;
import io.tenure.internal.net.Cluster;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;

/** Keeps a copy up to date with a watch, and measures its age. It loads the copy again whenever the watch cannot continue. */
final class Follower implements Watches.Listener {
    /** A request for progress gets no answer while the watch lags behind. */
    private static final long PROGRESS_PAUSE = 100 * MILLISECOND;

    private final Core core;
    private final KeyRange keyRange;
    private final Copy copy;
    private final Watches watches;
    private final CompletableFuture<Void> watching = new CompletableFuture<>();
    /** There is one for each call that waits, and one for a strict cache. */
    private final Set<Runnable> observers = new LinkedHashSet<>();
    /** The copy has all changes that were acknowledged before this time. */
    private volatile long askedAt;
    private long loadedAt;
    /** When the watch last reported something. */
    private long heardAt;
    private long clusterId;
    private long revision;
    private boolean isLoading;
    private int runningCheckCount;
    private Subscription repair = () -> {};
    /** Steps from before a repair must not continue beside the new ones. */
    private int repairCount;
    private boolean isClosed;

    Follower(Core core, KeyRange keyRange, Copy copy) {
        this.core = core;
        this.keyRange = keyRange;
        this.copy = copy;
        watches = new Watches(core.cluster);
    }

    /** Any thread may call this. */
    long askedAt() {
        return askedAt;
    }

    long revision() {
        return revision;
    }

    boolean isLoadedSince(long time) {
        return loadedAt >= time;
    }

    long clusterId() {
        return clusterId;
    }

    /** Runs a task whenever the copy has advanced, and after each regular refresh. */
    Subscription observe(Runnable observer) {
        observers.add(observer);
        return () -> observers.remove(observer);
    }

    private void announce() {
        new ArrayList<>(observers).forEach(Runnable::run);
    }

    /** Loads the copy, and waits for its watch. */
    CompletableFuture<Void> start(long refreshPause) {
        return load(repairCount).thenCompose(done -> {
            if (!isClosed) {
                repair = core.loop.onRepair(() -> restart(refreshPause));
            }
            keepFresh(refreshPause, repairCount);
            return core.loop.atMost(core.cluster.timeout, watching);
        });
    }

    private void restart(long refreshPause) {
        repairCount++;
        isLoading = false;
        runningCheckCount = 0;
        reload();
        keepFresh(refreshPause, repairCount);
    }

    private boolean isCurrent(int repairsBefore) {
        return !isClosed && repairCount == repairsBefore;
    }

    private CompletableFuture<Void> load(int repairsBefore) {
        if (!isCurrent(repairsBefore)) {
            return Futures.done();
        }
        isLoading = true;
        long sent = Clock.now();
        return copy.load().thenAccept(install -> {
            if (isCurrent(repairsBefore)) {
                ResponseHeader header = install.get();
                clusterId = header.getClusterId();
                revision = header.getRevision();
                loadedAt = sent;
                askedAt = sent;
                isLoading = false;
                watches.add(keyRange, clusterId, revision, this);
                announce();
            }
        });
    }

    /** Tries until it succeeds. If an error persists, readers get it from {@link #refresh}. */
    void reload() {
        if (!isLoading && !isClosed) {
            isLoading = true;
            watches.close();
            int repairsBefore = repairCount;
            core.loop.after(Loop.RETRY_PAUSE, () -> core.loop.retry(() -> load(repairsBefore), error -> true, 4 * SECOND));
        }
    }

    /** Refreshes the copy regularly unless heartbeats confirm it, so that readers need not wait. */
    private void keepFresh(long pause, int repairsBefore) {
        core.loop.after(pause, () -> {
            if (isCurrent(repairsBefore)) {
                boolean isConfirmed = pause >= Cluster.HEARTBEAT_OVERDUE && Clock.now() - askedAt < pause;
                Futures.always((isConfirmed ? Futures.done() : refresh()).thenRun(this::announce), () -> keepFresh(pause, repairsBefore));
            }
        });
    }

    /** Completes when the copy has reached the current revision of the cluster, or is closed. */
    CompletableFuture<Void> refresh() {
        long before = revision;
        long sent = Clock.now();
        return core.store.revision(keyRange).thenCompose(newest -> {
            if (newest.getClusterId() != clusterId || newest.getRevision() < before) {
                reload();
            }
            // Data that has replaced the copy's can have the same revision. Only a response on the stream rules that out.
            return reach(newest, sent, newest.getRevision() > before ? Futures.done() : watches.confirmStream());
        });
    }

    private CompletableFuture<Void> reach(ResponseHeader newest, long sent, CompletableFuture<?> streamWorks) {
        CompletableFuture<Void> reached = new CompletableFuture<>();
        Runnable check = () -> {
            boolean isSameData = streamWorks.isDone() && runningCheckCount == 0 && clusterId == newest.getClusterId();
            if (!isLoading && isSameData && revision >= newest.getRevision()) {
                long earlier = askedAt;
                askedAt = Math.max(earlier, sent);
            }
            if (askedAt >= sent || isClosed) {
                reached.complete(null);
            }
        };
        Futures.always(reached, observe(check)::close);
        Futures.always(streamWorks, check);
        check.run();
        requestProgressUntil(reached, newest.getRevision());
        core.loop.unless(reached, core.cluster.timeout / 2, () -> {
            // The next stream may be silent too, but a load answers the caller in time.
            if (heardAt < sent) {
                reloadUnlessDelayed();
            }
        });
        core.loop.unless(reached, core.cluster.timeout, () -> {
            reloadUnlessDelayed();
            String subject = "the cache of " + Arguments.quote(keyRange.key);
            reached.completeExceptionally(new UnavailableException(subject + " cannot catch up; try again, or raise its maximum age"));
        });
        return reached;
    }

    private void reloadUnlessDelayed() {
        if (!watches.isDelayed()) {
            reload();
        }
    }

    private void requestProgressUntil(CompletableFuture<Void> reached, long needed) {
        if (!reached.isDone() && (isLoading || revision < needed)) {
            requestProgress();
            core.loop.unless(reached, PROGRESS_PAUSE, () -> requestProgressUntil(reached, needed));
        }
    }

    void requestProgress() {
        watches.requestProgress();
    }

    /** A server that has restarted without its data has the same cluster ID, and may soon have a higher revision. */
    @Override
    public void created() {
        heardAt = Clock.now();
        runningCheckCount++;
        int repairsBefore = repairCount;
        copy.resume(revision).exceptionally(error -> false).thenAccept(canContinue -> {
            if (repairCount == repairsBefore) {
                runningCheckCount--;
            }
            if (canContinue) {
                watching.complete(null);
            } else {
                reload();
            }
            announce();
        });
    }

    @Override
    public void changed(List<Event> events, long reached) {
        if (!events.isEmpty()) {
            copy.apply(events);
        }
        heardAt = Clock.now();
        revision = reached;
        announce();
    }

    @Override
    public void confirmed(long time) {
        if (!isLoading && runningCheckCount == 0 && time > askedAt) {
            askedAt = time;
        }
    }

    @Override
    public void failed(TenureException error) {
        core.loop.log.info("the cache of " + Arguments.quote(keyRange.key) + " reads its keys again: " + error.getMessage());
        reload();
    }

    void close() {
        isClosed = true;
        repair.close();
        watches.close();
        copy.clear();
        announce();
    }
}
