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
    /** A transaction stores at most so many results, so that a batch job neither fills the heap nor delays its commit. */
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
    /** The entries that others see before the commit. A rollback evicts them. */
    private final Set<Target> storedEarly = new HashSet<>();
    private final Map<Target, Value> values = new HashMap<>();
    private volatile boolean discardsValues;

    /** A null key stands for the whole cache. */
    private record Target(SharedCache cache, @Nullable String key) {}

    /** It is stored only if its key has not changed since the version. Without a version, it is always stored. */
    @SuppressWarnings("ArrayRecordComponent")
    record Value(byte[] bytes, @Nullable Version since, BooleanSupplier isOutdated) {
        static Value unconditional(byte[] bytes) {
            return new Value(bytes, null, () -> false);
        }
    }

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
            return value.since == null || Blocking.join(cache.isUnchanged(key, value.since)) ? value.bytes : null;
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
            if (discardsValues || isChanged(target)) {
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

    private boolean isChanged(Target target) {
        return changed.contains(target) || changed.contains(new Target(target.cache, null));
    }

    /** Without a value, it evicts. */
    void change(SharedCache cache, @Nullable String key, @Nullable Value value) {
        lock.lock();
        try {
            Target target = new Target(cache, key);
            if (ended.isDone()) {
                Blocking.join(change(target, discardsValues ? null : value, null));
                return;
            }
            changed.add(target);
            if (key == null) {
                values.keySet().removeIf(other -> other.cache.equals(cache));
            } else {
                values.remove(target);
            }
            Blocking.join(cache.guard(key, guards));
            if (value != null) {
                keep(target, value);
            }
        } finally {
            lock.unlock();
        }
    }

    private CompletableFuture<?> change(Target target, @Nullable Value value, @Nullable Guards own) {
        if (value == null) {
            return target.cache.change(target.key, null, start, own);
        }
        return value.since == null ? target.cache.put(requireNonNull(target.key), value.bytes, own)
                : target.cache.change(target.key, value.bytes, value.since, own);
    }

    /** Notes a value that the caller has already stored in the cluster. */
    void noteStored(SharedCache cache, String key, byte[] value) {
        lock.lock();
        try {
            Target target = new Target(cache, key);
            storedEarly.add(target);
            values.remove(target);
            // The commit repeats the earlier evictions.
            if (isChanged(target)) {
                keep(target, Value.unconditional(value));
            }
        } finally {
            lock.unlock();
        }
    }

    private boolean keep(Target target, Value value) {
        boolean hasRoom = value.since == null || values.size() < VALUES_MAX;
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
            if (!isCommitted) {
                changed.addAll(storedEarly);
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

    /** Clears come first, because the remaining values are newer. */
    private void writeAll() {
        List<Target> targets = Stream.concat(changed.stream(), values.keySet().stream()).distinct().toList();
        boolean succeeds = writeAll(targets.stream().filter(target -> target.key == null).toList(), true);
        writeAll(targets.stream().filter(target -> target.key != null).toList(), succeeds);
    }

    /** After a failure, it no longer waits, because the timeouts would add up. The guards keep old values out. */
    private boolean writeAll(List<Target> targets, boolean waits) {
        boolean succeeds = waits;
        for (int i = 0; i < targets.size(); i += BATCH_SIZE) {
            List<CompletableFuture<?>> writes = new ArrayList<>();
            targets.subList(i, Math.min(i + BATCH_SIZE, targets.size())).forEach(target -> writes.add(write(target)));
            succeeds = succeeds && writes.stream().allMatch(CacheTransaction::awaitQuietly);
        }
        return succeeds;
    }

    private CompletableFuture<?> write(Target target) {
        Value value = values.get(target);
        if (value == null || value.isOutdated.getAsBoolean()) {
            return change(target, null, guards);
        }
        return value.since == null || changed.contains(target) ? change(target, value, guards)
                : target.cache.fill(requireNonNull(target.key), value.bytes, value.since);
    }
}
