package io.tenure.internal.locks;

import com.google.protobuf.ByteString;
import io.tenure.HeldLock;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Loop;
import java.util.Collections;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/**
 * Keeps a blocking call without a timeout from waiting for its own thread in silence. It refuses the call if the thread is an
 * {@link Owner} of the lock. If the thread has only acquired the lock, another thread may close it, so the call waits and logs a warning.
 */
final class NestedCalls {
    private static final long WARNING_DELAY = 5 * Clock.SECOND;

    private final Loop loop;
    /** Has for each name the client's held acquisitions, with the threads that have asked for them. Only the loop changes it. */
    private final Map<ByteString, Map<Acquisition, Thread>> held = new ConcurrentHashMap<>();

    NestedCalls(Loop loop) {
        this.loop = loop;
    }

    void add(Acquisition acquisition, Thread caller) {
        for (ByteString name : acquisition.spec.names) {
            held.computeIfAbsent(name, key -> new ConcurrentHashMap<>(2)).put(acquisition, caller);
            acquisition.hold.ended.thenRun(() -> held.computeIfPresent(name, (key, holders) -> {
                holders.remove(acquisition);
                return holders.isEmpty() ? null : holders;
            }));
        }
    }

    private Map<Acquisition, Thread> holdersOf(ByteString name) {
        return held.getOrDefault(name, Collections.emptyMap());
    }

    /** Returns null unless the calling thread owns this shared lock. A second claim could wait for a writer that waits for it. */
    @Nullable HeldLock reenterShared(LockSpec spec) {
        if (spec.isShared() && spec.limit == 0) {
            for (Acquisition other : holdersOf(spec.name()).keySet()) {
                LockHandle own = ownHandle(other);
                if (own != null && other.spec.isShared() && other.spec.names.equals(spec.names) && other.spec.limit == 0) {
                    return own.reenter();
                }
            }
        }
        return null;
    }

    /** Checks a call on the thread that is about to wait for it. Returns the call to submit. */
    <T> Function<CompletableFuture<Void>, CompletableFuture<T>> guard(
            LockSpec spec, Function<CompletableFuture<Void>, CompletableFuture<T>> call) {
        Acquisition earlier = findEarlier(spec);
        if (earlier == null) {
            return call;
        }
        String thread = Arguments.quote(Thread.currentThread().getName());
        return cancelled -> {
            CompletableFuture<T> result = call.apply(cancelled);
            loop.unless(result, WARNING_DELAY, () -> {
                if (earlier.hold.isHeld()) {
                    loop.log.warn("the thread " + thread + " may be waiting for itself: it has acquired the lock "
                            + Arguments.quote(earlier.spec.name()) + " before, and that is still held; for nested calls, use asJavaLock()");
                }
            });
            return result;
        };
    }

    /** Returns an acquisition of the calling thread for which the call may wait, or null. It throws if that wait would never end. */
    private @Nullable Acquisition findEarlier(LockSpec spec) {
        Acquisition earlier = null;
        for (ByteString name : spec.names) {
            int ownCount = 0;
            for (Map.Entry<Acquisition, Thread> holder : holdersOf(name).entrySet()) {
                Acquisition other = holder.getKey();
                LockHandle own = ownHandle(other);
                if (own != null && (other.spec.limit == 0 || other.expiresAt == Clock.FOREVER)) {
                    ownCount++;
                    if (spec.isExclusive() || !spec.value.equals(other.spec.value) || ownCount == spec.permits) {
                        throw new IllegalMonitorStateException("this thread holds " + own
                                + ", and would wait for itself; use asJavaLock() for both calls, or reenter() on the held lock");
                    }
                }
                if (own != null || (holder.getValue().equals(Thread.currentThread()) && other.hold.isHeld())) {
                    earlier = other;
                }
            }
        }
        return earlier;
    }

    private static @Nullable LockHandle ownHandle(Acquisition acquisition) {
        for (Owner owner : acquisition.owners) {
            if (owner.thread.equals(Thread.currentThread()) && owner.handle.isHeld()) {
                return owner.handle;
            }
        }
        return null;
    }

    /** A thread that keeps a handle open while it works: in a {@link JavaLock}, as a leader, or after {@link HeldLock#coverWork()}. */
    static final class Owner {
        final Thread thread = Thread.currentThread();
        final LockHandle handle;

        Owner(LockHandle handle) {
            this.handle = handle;
        }
    }
}
