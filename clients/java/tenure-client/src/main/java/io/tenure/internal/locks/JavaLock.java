package io.tenure.internal.locks;

import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.HeldLock;
import io.tenure.LockTimeoutException;
import io.tenure.ThreadLock;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Blocking;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Loop;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Function;
import java.util.stream.Collectors;

/** A lock with the rules of {@link ReentrantLock}. Its state is in {@link ThreadOwners}, so all views of a name agree. */
final class JavaLock implements ThreadLock {
    private final Sessions sessions;
    private final Loop loop;
    private final ThreadOwners owners;
    private final LockSpec spec;
    /** Allows a thread to ask for more than it holds: the exclusive side, or further names. */
    private final boolean isUpgradable;

    JavaLock(Sessions sessions, LockSpec spec, boolean isUpgradable) {
        spec.validate();
        this.sessions = sessions;
        this.spec = spec;
        this.isUpgradable = isUpgradable;
        loop = sessions.core.loop;
        owners = sessions.owners;
    }

    @Override
    public void lock() {
        lockWithin(Clock.FOREVER);
    }

    @Override
    public void lockInterruptibly() throws InterruptedException {
        lockInterruptiblyWithin(Clock.FOREVER);
    }

    @Override
    public boolean tryLock() {
        try {
            lockWithin(0);
            return true;
        } catch (LockTimeoutException e) {
            return false;
        }
    }

    @Override
    public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
        try {
            lockInterruptiblyWithin(Math.min(Arguments.present("unit", unit).toNanos(Math.max(time, 0)), Clock.FOREVER));
            return true;
        } catch (LockTimeoutException e) {
            return false;
        }
    }

    void lockWithin(long timeout) {
        List<OwnedLock> parts = heldParts();
        enter(parts, Blocking.join(acquireRest(parts, timeout)));
    }

    private void lockInterruptiblyWithin(long timeout) throws InterruptedException {
        List<OwnedLock> parts = heldParts();
        enter(parts, Blocking.await(() -> acquireRest(parts, timeout)));
    }

    /** Returns the thread's acquisitions that have names of this lock. */
    List<OwnedLock> heldParts() {
        return owners.find(spec, owned -> !owned.isOverdueBy(0));
    }

    boolean holdsAllNames() {
        return missingNames(heldParts()).isEmpty();
    }

    private List<ByteString> missingNames(List<OwnedLock> parts) {
        List<ByteString> missing = new ArrayList<>(spec.names);
        parts.forEach(part -> missing.removeAll(part.spec.names));
        return missing;
    }

    /** Upgrades the held parts, and acquires the other names. The result is empty if there are none. */
    private CompletableFuture<Optional<LockHandle>> acquireRest(List<OwnedLock> parts, long timeout) {
        if (parts.isEmpty()) {
            return submit(spec, timeout, cancelled -> LockCall.run(sessions, spec, timeout, cancelled));
        }
        parts.forEach(this::checkReentry);
        for (OwnedLock part : parts) {
            for (ByteString name : part.namesToUpgrade(spec)) {
                Blocking.join(loop.submit(() -> Upgrade.run(part.lock.acquisition.claim(), name)));
                part.upgradedNames.add(name);
            }
        }
        List<ByteString> missing = missingNames(parts);
        if (missing.isEmpty()) {
            return completedFuture(Optional.empty());
        }
        List<Acquisition> held = owners.acquisitions();
        LockSpec rest = spec.withNames(missing);
        return submit(rest, timeout,
                cancelled -> DeadlockGuard.run(sessions.core, new LockCall(sessions, rest, timeout, cancelled), held));
    }

    private CompletableFuture<Optional<LockHandle>> submit(
            LockSpec wanted, long timeout, Function<CompletableFuture<Void>, CompletableFuture<Acquisition>> call) {
        Thread caller = Thread.currentThread();
        NestedCalls nestedCalls = sessions.nestedCalls;
        Function<CompletableFuture<Void>, CompletableFuture<Acquisition>> guarded =
                timeout < Clock.FOREVER ? call : nestedCalls.guard(wanted, call);
        return loop.submit(
                cancelled -> guarded.apply(cancelled).thenApply(held -> Optional.of(new LockHandle(held.handTo(caller, nestedCalls)))),
                unseen -> unseen.ifPresent(LockHandle::discard));
    }

    private void checkReentry(OwnedLock part) {
        part.lock.check();
        if (!isUpgradable && !part.namesToUpgrade(spec).isEmpty()) {
            throw new IllegalMonitorStateException(
                    "this thread shares " + this + ", and would wait for itself; unlock it first, or use asUpgradableLock()");
        }
        if (!isUpgradable && !part.spec.names.containsAll(spec.names)) {
            throw new IllegalMonitorStateException("this thread holds only some names of " + this
                    + ", and could wait for itself; lock all names in the first call, or use asUpgradableLock()");
        }
    }

    private void enter(List<OwnedLock> parts, Optional<LockHandle> rest) {
        try {
            OwnedLock added = rest.isPresent() ? new OwnedLock(rest.get()) : null;
            if (added != null) {
                parts.add(added);
            }
            HeldLock held = parts.size() == 1 ? parts.get(0).lock
                    : new CombinedLock(spec.name().toStringUtf8(), parts.stream().map(part -> part.lock).collect(Collectors.toList()));
            parts.forEach(part -> part.enter(spec, held));
            if (added != null) {
                owners.add(added);
            }
        } catch (Error e) {
            loop.noteError(e);
            throw e;
        }
    }

    /** Locks with handles that have all names of this view. The last unlock closes them. */
    void adopt(List<LockHandle> handles) {
        List<OwnedLock> parts = handles.stream().map(OwnedLock::new).collect(Collectors.toList());
        parts.forEach(part -> part.upgradedNames.addAll(part.namesToUpgrade(spec)));
        enter(parts, Optional.empty());
        parts.forEach(owners::add);
    }

    @Override
    public void unlock() {
        try {
            CombinedLock.closeAll(lockedParts(), this::leave);
        } catch (Error e) {
            loop.noteError(e);
            throw e;
        }
    }

    private void leave(OwnedLock part) {
        if (!part.leave(spec)) {
            owners.remove(part);
            part.lock.close();
            return;
        }
        try {
            part.lock.check();
        } finally {
            part.applyLimit();
        }
    }

    @Override
    public boolean isHeldByCurrentThread() {
        return holdCount() > 0;
    }

    @Override
    public int holdCount() {
        return find().stream().mapToInt(part -> part.count(spec)).max().orElse(0);
    }

    @Override
    public HeldLock held() {
        return lockedParts().get(0).held(spec);
    }

    private List<OwnedLock> find() {
        return owners.find(spec, owned -> owned.count(spec) > 0);
    }

    private List<OwnedLock> lockedParts() {
        List<OwnedLock> parts = find();
        if (parts.isEmpty()) {
            throw new IllegalMonitorStateException(
                    "this thread has not locked " + this + "; to pass a lock between threads, use acquire()");
        }
        return parts;
    }

    @Override
    public Condition newCondition() {
        throw new UnsupportedOperationException("a distributed lock has no conditions; watch a key instead");
    }

    @Override
    public String toString() {
        return "the lock " + Arguments.quote(spec.name());
    }
}
