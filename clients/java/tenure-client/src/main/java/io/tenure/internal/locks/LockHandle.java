package io.tenure.internal.locks;

import io.tenure.ClosedException;
import io.tenure.HeldLock;
import io.tenure.Leadership;
import io.tenure.Loss;
import io.tenure.Metric;
import io.tenure.Subscription;
import io.tenure.etcd.RequestOp;
import io.tenure.etcd.TxnRequest;
import io.tenure.etcd.TxnResponse;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Futures;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import org.jspecify.annotations.Nullable;

/** Implements the public {@link HeldLock} for an {@link Acquisition} that holds its lock. */
class LockHandle extends Handle implements HeldLock {
    final Acquisition acquisition;

    /** Counts the open handles of the acquisition. */
    private final AtomicInteger handleCount;
    private final AtomicBoolean isClosed = new AtomicBoolean();
    private final Queue<Subscription> interrupters = new ConcurrentLinkedQueue<>();
    private final Queue<Subscription> coveredWork = new ConcurrentLinkedQueue<>();

    LockHandle(Acquisition acquisition) {
        this(acquisition, new AtomicInteger(1));
    }

    private LockHandle(Acquisition acquisition, AtomicInteger handleCount) {
        super(acquisition.core, acquisition.hold);
        this.acquisition = acquisition;
        this.handleCount = handleCount;
    }

    /** Releases a lock that its caller will never see. */
    static void discard(@Nullable HeldLock lock) {
        if (lock != null) {
            ((LockHandle) lock).acquisition.leave();
            ((LockHandle) lock).coveredWork.forEach(Subscription::close);
        }
    }

    @Override
    boolean isDetached() {
        return isClosed.get();
    }

    @Override
    CompletableFuture<TxnResponse> commit(TxnRequest txn) {
        return acquisition.claim().commit(txn);
    }

    @Override
    public String name() {
        return acquisition.spec.name().toStringUtf8();
    }

    @Override
    public long token() {
        return acquisition.claim().token;
    }

    @Override
    public long token(String name) {
        Arguments.require(hasName(name), Arguments.quote(name) + " is not a name of " + this);
        return token();
    }

    boolean hasName(String name) {
        return acquisition.spec.names.contains(Arguments.lockName(name));
    }

    @Override
    public LockHandle reenter() {
        check();
        if (handleCount.getAndUpdate(count -> count == 0 ? 0 : count + 1) == 0) {
            throw hold.errorOf(Loss.Kind.RELEASED);
        }
        return new LockHandle(acquisition, handleCount);
    }

    @Override
    public HeldLock interruptOnLoss() {
        Interrupter interrupter = new Interrupter();
        interrupters.add(hold.onLost(loop.interrupts(), loss -> interrupter.fire()));
        interrupters.add(interrupter::stop);
        if (isClosed.get()) {
            interrupter.stop();
        }
        return this;
    }

    @Override
    public Subscription coverWork() {
        return interruptAtShutdown(new Interrupter());
    }

    Subscription interruptAtShutdown(Interrupter interrupter) {
        Subscription work = cover(() -> loop.interrupts().execute(interrupter::fire), interrupter::stop);
        Subscription ownership = own();
        return () -> {
            ownership.close();
            work.close();
        };
    }

    /** Declares that the calling thread keeps this handle open, until the handle or the result is closed. */
    Subscription own() {
        NestedCalls.Owner owner = new NestedCalls.Owner(this);
        acquisition.owners.add(owner);
        Subscription end = () -> acquisition.owners.remove(owner);
        if (isClosed.get()) {
            end.close();
        }
        return end;
    }

    @Override
    public Subscription coverWork(Runnable stop) {
        Arguments.present("callback", stop);
        return cover(() -> alarms.execute(stop), () -> {});
    }

    private Subscription cover(Runnable stop, Runnable onEnd) {
        Subscription work = acquisition.core.work.add(hold, acquisition.claim().owner, this instanceof Leadership, stop);
        Subscription cover = new Subscription() {
            @Override
            public void close() {
                onEnd.run();
                work.close();
                coveredWork.remove(this);
            }
        };
        coveredWork.add(cover);
        if (isClosed.get()) {
            cover.close();
        }
        return cover;
    }

    @Override
    public CompletableFuture<@Nullable String> breakReasonAsync() {
        RequestOp[] reads = acquisition.spec.names.stream()
                .map(name -> Ops.read(Queues.breakReasonKey(name, token()))).toArray(RequestOp[]::new);
        return loop.submit(() -> acquisition.core.store.commit(Ops.all(reads)).thenApply(found -> found.getResponsesList().stream()
                .flatMap(op -> op.getResponseRange().getKvsList().stream())
                .map(kv -> kv.getValue().toStringUtf8()).findFirst().orElse(null)));
    }

    @Override
    public CompletableFuture<Void> closeAsync() {
        try {
            return detach();
        } catch (Error e) {
            loop.noteError(e);
            throw e;
        } finally {
            // Only now, because a closing client would otherwise report the lock of finished work as lost.
            for (Subscription cover = coveredWork.poll(); cover != null; cover = coveredWork.poll()) {
                cover.close();
            }
        }
    }

    private CompletableFuture<Void> detach() {
        interrupters.forEach(Subscription::close);
        if (isClosed.getAndSet(true)) {
            return Futures.done();
        }
        acquisition.owners.removeIf(owner -> owner.handle.equals(this));
        boolean isHeld = hold.isHeld();
        if (handleCount.decrementAndGet() > 0) {
            return isHeld ? Futures.done() : Futures.failed(hold.error());
        } else if (!hold.lose(Loss.Kind.RELEASED)) {
            loop.execute(acquisition::leave);
            return Futures.failed(hold.error());
        }
        return loop.submit(this::release);
    }

    @Override
    public void close() {
        try {
            HeldLock.super.close();
        } catch (ClosedException e) {
            // The lock was held until this call, and ends with its session.
        }
    }

    private CompletableFuture<Void> release() {
        return acquisition.leave().handle((wasThere, error) -> {
            if (error != null) {
                loop.log.warn("the release of " + this + " continues in the background: " + Futures.unwrap(error).getMessage());
            } else if (!wasThere) {
                loop.count(Metric.LOCKS_LOST, 1);
                acquisition.core.renewer.renewSoon(acquisition.claim().owner);
                throw hold.errorOf(Loss.Kind.CLAIM_DELETED);
            }
            return null;
        });
    }

    @Override
    public String toString() {
        return "the lock " + Arguments.quote(name()) + " with token " + token();
    }
}
