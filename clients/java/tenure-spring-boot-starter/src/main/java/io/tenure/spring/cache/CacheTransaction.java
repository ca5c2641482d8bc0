package io.tenure.spring.cache;

import static java.util.Objects.requireNonNull;

import io.tenure.TenureException;
import io.tenure.internal.cache.Guards;
import io.tenure.internal.cache.SharedCache;
import io.tenure.internal.cache.Version;
import io.tenure.internal.runtime.Blocking;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.BooleanSupplier;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/**
 * What one database transaction does to the caches. A change deletes its entry at once, and guards it against loads until the end. Values
 * are stored only after the commit. The future of a method can call this class from another thread, also after the end.
 */
final class CacheTransaction {
    /** A transaction stores no more values than this, so that a batch job neither fills the heap nor delays its commit. */
    private static final int VALUES_MAX = 1000;
    /** More concurrent writes would wait in the client, and could time out there. */
    private static final int BATCH_SIZE = 32;

    final Version start;
    /** Says whether it has committed. It completes after the last write. */
    final CompletableFuture<Boolean> ended = new CompletableFuture<>();

    private final boolean canWrite;
    private final Guards guards;
    private final ReentrantLock lock = new ReentrantLock();
    private final Set<Target> changed = new HashSet<>();
    private final Map<Target, Value> values = new HashMap<>();
    private volatile boolean discardsValues;

    /** A null key stands for the whole cache. */
    private record Target(SharedCache cache, @Nullable String key) {}

    @SuppressWarnings("ArrayRecordComponent")
    private record Value(byte[] bytes, Version since, BooleanSupplier isOutdated) {}

    CacheTransaction(Version start, boolean canWrite, Guards guards) {
        this.start = start;
        this.canWrite = canWrite;
        this.guards = guards;
    }

    /** Waits for a write whose failure must not fail the caller, and returns whether it has succeeded. The client logs errors. */
    static boolean awaitQuietly(CompletableFuture<?> write) {
        try {
            Blocking.join(write);
            return true;
        } catch (TenureException e) {
            return false;
        }
    }

    /** Returns what this transaction has loaded or put, unless another caller has changed the key since. */
    byte @Nullable [] read(SharedCache cache, String key) {
        lock.lock();
        try {
            Value value = discardsValues ? null : values.get(new Target(cache, key));
            if (value == null || value.isOutdated.getAsBoolean()) {
                return null;
            }
            return Blocking.join(cache.isUnchanged(key, value.since)) ? value.bytes : null;
        } finally {
            lock.unlock();
        }
    }

    /** Returns whether the value waits for the commit. */
    boolean fill(SharedCache cache, String key, byte[] value, Version since) {
        lock.lock();
        try {
            Target target = new Target(cache, key);
            // An eviction can come before the write to the database, so a later load can still be old.
            if (discardsValues || changed.contains(target) || changed.contains(new Target(cache, null))) {
                return false;
            } else if ((canWrite || !changed.isEmpty()) && !ended.isDone()) {
                return keep(target, new Value(value, since, () -> false));
            }
            awaitQuietly(cache.fill(key, value, since));
            return false;
        } finally {
            lock.unlock();
        }
    }

    void change(SharedCache cache, @Nullable String key, byte @Nullable [] value, Version since, BooleanSupplier isOutdated) {
        lock.lock();
        try {
            if (ended.isDone()) {
                Blocking.join(cache.change(key, discardsValues ? null : value, since, null));
                return;
            }
            Target target = new Target(cache, key);
            changed.add(target);
            values.keySet().removeIf(other -> other.cache.equals(cache) && (key == null || key.equals(other.key)));
            Blocking.join(cache.guard(key, guards));
            if (value != null) {
                keep(target, new Value(value, since, isOutdated));
            }
        } finally {
            lock.unlock();
        }
    }

    private boolean keep(Target target, Value value) {
        boolean hasRoom = values.size() < VALUES_MAX;
        if (hasRoom) {
            values.put(target, value);
        }
        return hasRoom;
    }

    /** Its values may contain data that is never committed. Its puts become evictions. */
    void discardValues() {
        discardsValues = true;
    }

    void end(boolean isCommitted) {
        lock.lock();
        try {
            if (!isCommitted || discardsValues) {
                discardValues();
                values.clear();
            }
            writeAll();
        } finally {
            if (!changed.isEmpty()) {
                guards.release();
            }
            ended.complete(isCommitted);
            lock.unlock();
        }
    }

    /** After a failure, it no longer waits, because the timeouts would add up. The guards keep old values out. */
    private void writeAll() {
        List<Target> targets = Stream.concat(changed.stream(), values.keySet().stream()).distinct().toList();
        boolean succeeds = true;
        for (int i = 0; i < targets.size(); i += BATCH_SIZE) {
            List<CompletableFuture<?>> writes = new ArrayList<>();
            targets.subList(i, Math.min(i + BATCH_SIZE, targets.size())).forEach(target -> writes.add(write(target)));
            succeeds = succeeds && writes.stream().allMatch(CacheTransaction::awaitQuietly);
        }
    }

    private CompletableFuture<?> write(Target target) {
        Value value = values.get(target);
        if (value == null || value.isOutdated.getAsBoolean()) {
            return target.cache.change(target.key, null, start, guards);
        }
        return changed.contains(target) ? target.cache.change(target.key, value.bytes, value.since, guards)
                : target.cache.fill(requireNonNull(target.key), value.bytes, value.since);
    }
}
