package io.tenure.internal.locks;

import io.tenure.HeldLock;
import io.tenure.Loss;
import io.tenure.Subscription;
import io.tenure.Txn;
import io.tenure.etcd.TxnRequest;
import io.tenure.etcd.TxnResponse;
import io.tenure.internal.keys.TxnBuilder;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Futures;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/** The handle for a lock whose names a thread has acquired in several calls. It is held while all these parts are held. */
final class CombinedLock implements HeldLock {
    private final String name;
    private final List<LockHandle> parts;

    CombinedLock(String name, List<LockHandle> parts) {
        this.name = name;
        this.parts = parts;
    }

    static List<LockHandle> partsOf(HeldLock held) {
        return held instanceof CombinedLock ? ((CombinedLock) held).parts : Collections.singletonList((LockHandle) held);
    }

    @Override
    public String name() {
        return name;
    }

    /** Only the lowest token is below those of all later holders. */
    @Override
    public long token() {
        return parts.stream().mapToLong(LockHandle::token).min().getAsLong();
    }

    @Override
    public long token(String name) {
        return parts.stream().filter(part -> part.hasName(name)).findFirst().orElse(parts.get(0)).token(name);
    }

    @Override
    public boolean isHeld() {
        return parts.stream().allMatch(LockHandle::isHeld);
    }

    @Override
    public boolean isAtRisk() {
        return isHeld() && parts.stream().anyMatch(LockHandle::isAtRisk);
    }

    @Override
    public Duration remaining() {
        return parts.stream().map(LockHandle::remaining).min(Comparator.naturalOrder()).get();
    }

    @Override
    public void check() {
        parts.forEach(LockHandle::check);
    }

    /** The parts have the same session, and so the same risk. */
    @Override
    public Subscription onAtRisk(Runnable callback) {
        return parts.get(0).onAtRisk(callback);
    }

    @Override
    public Subscription onLost(Consumer<? super Loss> callback) {
        Arguments.present("callback", callback);
        AtomicBoolean wasCalled = new AtomicBoolean();
        return subscribe(part -> part.onLost(loss -> {
            if (!wasCalled.getAndSet(true)) {
                callback.accept(loss);
            }
        }));
    }

    @Override
    public Txn txn() {
        return new TxnBuilder(parts.get(0).loop, txn -> {
            check();
            return commit(parts.size() - 1, txn);
        });
    }

    /** Each part wraps the transaction in its own guard. */
    private CompletableFuture<TxnResponse> commit(int index, TxnRequest txn) {
        Claim claim = parts.get(index).acquisition.claim();
        return index == 0 ? claim.commit(txn) : claim.commit(txn, guarded -> commit(index - 1, guarded));
    }

    @Override
    public HeldLock reenter() {
        return new CombinedLock(name, openAll(LockHandle::reenter, LockHandle::closeAsync));
    }

    @Override
    public HeldLock interruptOnLoss() {
        parts.forEach(LockHandle::interruptOnLoss);
        return this;
    }

    @Override
    public Subscription coverWork() {
        Subscription work = subscribe(part -> part.equals(parts.get(0)) ? part.coverWork() : part.coverWork(() -> {}));
        Subscription ownership = subscribe(LockHandle::own);
        return () -> {
            ownership.close();
            work.close();
        };
    }

    @Override
    public Subscription coverWork(Runnable stop) {
        return subscribe(part -> part.coverWork(part.equals(parts.get(0)) ? stop : () -> {}));
    }

    private Subscription subscribe(Function<LockHandle, Subscription> open) {
        List<Subscription> all = openAll(open, Subscription::close);
        return () -> all.forEach(Subscription::close);
    }

    /** Opens something for all parts, or for none. */
    private <T> List<T> openAll(Function<LockHandle, T> open, Consumer<T> undo) {
        List<T> opened = new ArrayList<>();
        try {
            parts.forEach(part -> opened.add(open.apply(part)));
            return opened;
        } catch (RuntimeException e) {
            opened.forEach(undo);
            throw e;
        }
    }

    @Override
    public CompletableFuture<@Nullable String> breakReasonAsync() {
        return parts.stream().filter(part -> !part.isHeld()).findFirst().orElse(parts.get(0)).breakReasonAsync();
    }

    @Override
    public CompletableFuture<Void> closeAsync() {
        return Futures.all(parts.stream().map(LockHandle::closeAsync).collect(Collectors.toList()));
    }

    @Override
    public void close() {
        closeAll(parts, LockHandle::close);
    }

    /** Continues after an error, and then throws the first one. */
    static <T> void closeAll(List<T> parts, Consumer<T> close) {
        RuntimeException first = null;
        for (T part : parts) {
            try {
                close.accept(part);
            } catch (RuntimeException e) {
                first = first == null ? e : first;
            }
        }
        if (first != null) {
            throw first;
        }
    }

    @Override
    public String toString() {
        return parts.stream().map(LockHandle::toString).collect(Collectors.joining(" and "));
    }
}
