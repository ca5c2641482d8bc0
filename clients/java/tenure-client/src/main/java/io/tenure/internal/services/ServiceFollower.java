package io.tenure.internal.services;

import static io.tenure.internal.runtime.Arguments.quote;
import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.Subscription;
import io.tenure.etcd.KeyValue;
import io.tenure.internal.cache.ObservedCopy;
import io.tenure.internal.leases.Core;
import io.tenure.internal.recipes.Observers;
import io.tenure.internal.recipes.Work;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.services.Instance;
import io.tenure.services.InstanceList;
import java.time.Duration;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;

/** Builds a new listing after the keys, the maintenance or the late leases have changed. */
final class ServiceFollower implements InstanceList {
    private final Core core;
    private final Scope scope;
    private final ObservedCopy keys;
    private final ObservedCopy maintenance;
    private final LateLeases late;
    private final Observers observers;
    private final Subscription closer;
    private final Recovery recovery = new Recovery();
    private volatile Listing listing = Listing.EMPTY;
    /** A time at which the listing was current. The copies can be newer. */
    private volatile long confirmedAt = Clock.now();
    private Subscription recoveryTimer = () -> {};
    /** Is also set until the copies are loaded. */
    private boolean isBuilding = true;
    private boolean isOutdated;
    private Subscription repair = () -> {};
    /** Steps from before a repair must not continue beside the new ones. */
    private int repairCount;

    ServiceFollower(Core core, Scope scope) {
        this.core = core;
        this.scope = scope;
        observers = new Observers(core.loop);
        keys = new ObservedCopy(core, scope.instances, this::changed);
        maintenance = new ObservedCopy(core, scope.maintenance, this::changed);
        late = new LateLeases(core, scope, keys, this::changed);
        closer = core.loop.onClose(() -> {
            close();
            return Futures.done();
        });
    }

    CompletableFuture<InstanceList> start() {
        CompletableFuture<Void> started = LateLeases.read(core, scope)
                .thenCompose(ids -> CompletableFuture.allOf(keys.start(), maintenance.start()).thenRun(() -> late.start(ids)))
                .thenCompose(done -> build());
        Futures.onFailure(started, error -> close());
        return started.thenApply(done -> {
            repair = core.loop.onRepair(this::restart);
            return this;
        });
    }

    private void restart() {
        repairCount++;
        isBuilding = false;
        late.restart();
        changed();
    }

    private void changed() {
        isOutdated = true;
        if (!isBuilding && !observers.isClosed()) {
            Futures.onFailure(build(), error -> core.loop.log.warn("cannot list " + quote(scope.instances) + ": " + error));
        }
    }

    private CompletableFuture<Void> build() {
        isBuilding = true;
        isOutdated = false;
        long began = Clock.now();
        int repairsBefore = repairCount;
        List<KeyValue> instances = keys.keys();
        List<KeyValue> reasons = maintenance.keys();
        Set<Long> lateIds = late.ids();
        long confirmed = Math.min(Math.min(keys.confirmedAt(), maintenance.confirmedAt()), late.completeUntil());
        recovery.lookForOutage(began - confirmedAt, began);
        Listing before = listing;
        return Work.aside(core.loop, () -> before.next(instances, reasons, lateIds).withKept(recovery, before, began)).thenAccept(next -> {
            if (repairCount == repairsBefore) {
                listing = next;
                confirmedAt = confirmed;
                recoveryTimer.close();
                if (next.hasKept()) {
                    recoveryTimer = core.loop.after(Recovery.CHECK_EVERY, this::changed);
                }
                observers.changed();
            }
        }).whenComplete((done, error) -> rest(Clock.now() - began, repairsBefore));
    }

    /** A long list that changes all the time must not take a whole core. */
    private void rest(long buildTime, int repairsBefore) {
        core.loop.after(Math.min(3 * buildTime, SECOND), () -> {
            if (repairCount != repairsBefore) {
                return;
            }
            isBuilding = false;
            if (isOutdated) {
                changed();
            }
        });
    }

    @Override
    public List<Instance> all() {
        return listing.all;
    }

    @Override
    public List<Instance> healthy() {
        return listing.healthy;
    }

    @Override
    public Subscription onChange(Consumer<? super List<Instance>> listener) {
        Arguments.present("listener", listener);
        AtomicReference<List<Instance>> seen = new AtomicReference<>();
        return observers.add(() -> {
            List<Instance> instances = all();
            if (!instances.equals(seen.getAndSet(instances))) {
                listener.accept(instances);
            }
        });
    }

    @Override
    public Duration age() {
        long since = confirmedAt;
        return Duration.ofNanos(Clock.now() - since);
    }

    @Override
    public void close() {
        observers.close();
        core.loop.execute(() -> {
            closer.close();
            repair.close();
            recoveryTimer.close();
            late.close();
            keys.close();
            maintenance.close();
        });
    }
}
