package io.tenure.internal.locks;

import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.DistributedLock;
import io.tenure.HeldLock;
import io.tenure.LockTimeoutException;
import io.tenure.TenureException;
import io.tenure.ThreadLock;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Blocking;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/** Implements the public {@link DistributedLock}. It only stores options, and starts a {@link LockCall} for each acquisition. */
public final class NamedLock implements DistributedLock {
    private final Sessions sessions;
    private final LockSpec spec;
    private final Loop loop;

    public NamedLock(Sessions sessions, String name) {
        this(sessions, new LockSpec(Arguments.lockName(name), ByteString.EMPTY));
    }

    private NamedLock(Sessions sessions, LockSpec spec) {
        this.sessions = sessions;
        this.spec = spec;
        loop = sessions.core.loop;
    }

    @Override
    public DistributedLock shared() {
        return new NamedLock(sessions, spec.shared());
    }

    @Override
    public DistributedLock permits(int permits) {
        return new NamedLock(sessions, spec.permits(permits));
    }

    @Override
    public DistributedLock ephemeral() {
        return new NamedLock(sessions, spec.ephemeral());
    }

    @Override
    public DistributedLock and(String... names) {
        return new NamedLock(sessions, spec.and(names));
    }

    @Override
    public DistributedLock expireAfter(Duration limit) {
        return new NamedLock(sessions, spec.limit(Arguments.positiveNanos("limit", limit)));
    }

    @Override
    public HeldLock acquire() throws InterruptedException {
        spec.validate();
        return Blocking.await(() -> {
            CompletableFuture<HeldLock> reentry = reenterInTask(Clock.FOREVER);
            if (reentry != null) {
                return reentry;
            }
            HeldLock shared = sessions.nestedCalls.reenterShared(spec);
            return shared != null ? completedFuture(shared)
                    : loop.submit(sessions.nestedCalls.guard(spec, call(Clock.FOREVER)), LockHandle::discard);
        });
    }

    @Override
    public CompletableFuture<HeldLock> acquireAsync() {
        return acquireAsync(Duration.ofNanos(Clock.FOREVER));
    }

    @Override
    public CompletableFuture<HeldLock> acquireAsync(Duration timeout) {
        spec.validate();
        long nanos = Arguments.nanos("timeout", timeout);
        CompletableFuture<HeldLock> reentry = reenterInTask(nanos);
        return reentry != null ? reentry : loop.submit(call(nanos), LockHandle::discard);
    }

    @Override
    public CompletableFuture<@Nullable HeldLock> tryAcquireAsync(Duration timeout) {
        spec.validate();
        long nanos = Arguments.nanos("timeout", timeout);
        CompletableFuture<HeldLock> reentry = reenterInTask(nanos);
        return reentry != null ? nullIfHeld(reentry) : loop.submit(call(nanos).andThen(NamedLock::nullIfHeld), LockHandle::discard);
    }

    private static CompletableFuture<@Nullable HeldLock> nullIfHeld(CompletableFuture<HeldLock> call) {
        return Futures.recover(call, LockTimeoutException.class, held -> completedFuture(null));
    }

    private @Nullable CompletableFuture<HeldLock> reenterInTask(long timeout) {
        try {
            HeldLock held = TaskLock.reenter(sessions, spec, timeout);
            return held == null ? null : completedFuture(held);
        } catch (TenureException e) {
            return Futures.failed(e);
        }
    }

    private Function<CompletableFuture<Void>, CompletableFuture<HeldLock>> call(long timeout) {
        Thread caller = Thread.currentThread();
        return cancelled -> LockCall.run(sessions, spec, timeout, cancelled)
                .thenApply(held -> new LockHandle(held.handTo(caller, sessions.nestedCalls)));
    }

    @Override
    public ThreadLock asJavaLock() {
        return new JavaLock(sessions, spec, TaskLock.isInTask());
    }

    @Override
    public ThreadLock asUpgradableLock() {
        return new JavaLock(sessions, spec, true);
    }

    @Override
    public CompletableFuture<Void> resizeAsync(int permits) {
        Arguments.require(!spec.isEphemeral, "an ephemeral semaphore cannot be resized, because it stores no number of permits");
        LockSpec resized = spec.permits(permits);
        return loop.submit(() -> StoredPermits.resize(sessions.core, resized.names, resized.permits));
    }

    @Override
    public String toString() {
        return "the lock " + Arguments.quote(spec.name());
    }
}
