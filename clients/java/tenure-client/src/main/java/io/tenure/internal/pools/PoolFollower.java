package io.tenure.internal.pools;

import com.google.protobuf.ByteString;
import io.tenure.PoolMap;
import io.tenure.SlotHolder;
import io.tenure.Subscription;
import io.tenure.etcd.KeyValue;
import io.tenure.internal.cache.ObservedCopy;
import io.tenure.internal.leases.Core;
import io.tenure.internal.recipes.Observers;
import io.tenure.internal.recipes.Work;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/** Implements the public {@link PoolMap}. It builds a new list of holders after the keys have changed. */
final class PoolFollower implements PoolMap {
    private static final Pattern CLAIM = Pattern.compile("/([0-9]+)/");

    private final Core core;
    private final ByteString prefix;
    private final ObservedCopy keys;
    private final Observers observers;
    private final Subscription closer;
    private volatile List<@Nullable SlotHolder> holders = Collections.emptyList();
    /** A time at which the list was current. */
    private volatile long confirmedAt;
    /** Is also set until the keys are loaded. */
    private boolean isBuilding = true;
    private boolean isOutdated;
    /** A build from before a repair must not replace the result of a later one. */
    private int buildCount;
    private Subscription repair = () -> {};

    PoolFollower(Core core, String pool) {
        this.core = core;
        prefix = PoolKeys.slots(pool);
        observers = new Observers(core.loop);
        keys = new ObservedCopy(core, prefix, this::changed);
        closer = core.loop.onClose(() -> {
            close();
            return Futures.done();
        });
    }

    CompletableFuture<PoolMap> start() {
        CompletableFuture<Void> started = keys.start().thenCompose(done -> build());
        Futures.onFailure(started, error -> close());
        return started.thenApply(done -> {
            repair = core.loop.onRepair(() -> {
                isBuilding = false;
                changed();
            });
            return this;
        });
    }

    private void changed() {
        isOutdated = true;
        if (!isBuilding && !observers.isClosed()) {
            Futures.onFailure(build(), error -> core.loop.log.warn("cannot list " + Arguments.quote(prefix) + ": " + error));
        }
    }

    private CompletableFuture<Void> build() {
        isBuilding = true;
        isOutdated = false;
        int number = ++buildCount;
        List<KeyValue> kvs = keys.keys();
        long confirmed = keys.confirmedAt();
        return Futures.withoutValue(Work.aside(core.loop, () -> holdersIn(kvs)).whenComplete((built, error) -> {
            if (number != buildCount) {
                return;
            }
            if (error == null) {
                holders = built;
                confirmedAt = confirmed;
                observers.changed();
            }
            isBuilding = false;
            if (isOutdated) {
                changed();
            }
        }));
    }

    private List<@Nullable SlotHolder> holdersIn(List<KeyValue> kvs) {
        // The number of slots sorts first.
        boolean exists = !kvs.isEmpty() && kvs.get(0).getKey().equals(prefix);
        int count = exists ? Math.max(PoolKeys.number(kvs.get(0).getValue().toStringUtf8()), 0) : 0;
        List<@Nullable SlotHolder> found = new ArrayList<>(Collections.<@Nullable SlotHolder>nCopies(count, null));
        for (KeyValue kv : kvs) {
            Matcher claim = CLAIM.matcher(kv.getKey().substring(prefix.size()).toStringUtf8());
            int slot = kv.getLease() != 0 && claim.lookingAt() ? PoolKeys.number(claim.group(1)) : -1;
            if (slot >= 0 && slot < count) {
                SlotHolder first = found.get(slot);
                if (first == null || kv.getCreateRevision() < first.token()) {
                    found.set(slot, new SlotHolder(kv.getValue().toStringUtf8(), kv.getCreateRevision()));
                }
            }
        }
        return Collections.unmodifiableList(found);
    }

    @Override
    public int slotCount() {
        return holders.size();
    }

    @Override
    public @Nullable SlotHolder holder(int slot) {
        Arguments.require(slot >= 0, "a slot must not be negative; use Math.floorMod to map a hash to a slot");
        List<@Nullable SlotHolder> current = holders;
        return slot < current.size() ? current.get(slot) : null;
    }

    @Override
    public List<@Nullable SlotHolder> holders() {
        return holders;
    }

    @Override
    public Subscription onChange(Consumer<? super List<@Nullable SlotHolder>> listener) {
        Arguments.present("listener", listener);
        AtomicReference<List<@Nullable SlotHolder>> seen = new AtomicReference<>();
        return observers.add(() -> {
            List<@Nullable SlotHolder> current = holders;
            if (!current.equals(seen.getAndSet(current))) {
                listener.accept(current);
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
            keys.close();
        });
    }
}
