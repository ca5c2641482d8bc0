package io.tenure.internal.web;

import static io.tenure.internal.runtime.Clock.SECOND;

import com.google.protobuf.ByteString;
import io.tenure.PermissionException;
import io.tenure.UnavailableException;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.LeaseCalls;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.v1.KeepAliveRequest;
import io.tenure.v1.KeyValue;
import io.tenure.v1.Lease;
import io.tenure.v1.NewLease;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;

/** Grants and renews the leases of web sessions. It collects renewals, because a session has many requests. */
final class SessionLeases {
    /** About 10 MB. A session that is forgotten costs one immediate renewal. */
    private static final int DEADLINES_MAX = 100_000;
    /** It limits the size of a batch, and what a crash loses, if the idle timeout is long. */
    private static final long DELAY_MAX = 60 * SECOND;

    private final Core core;
    /** How long leases last at least, with the least recently used one first. */
    private final Map<Long, Long> deadlines = new LinkedHashMap<>(16, 0.75f, true);
    /** The leases to renew, by their idle timeout in milliseconds. */
    private final Map<Long, Set<Long>> batches = new HashMap<>();
    /** The batches that have no response yet. Closing the client waits for them too. */
    @SuppressWarnings("UndefinedEquals") // Futures are compared by identity.
    private final Set<CompletableFuture<Void>> unanswered = new HashSet<>();

    SessionLeases(Core core) {
        this.core = core;
        core.loop.execute(() -> core.loop.onClose(this::flushAll));
        // Timers and responses may be lost.
        core.loop.onRepair(() -> {
            unanswered.clear();
            flushAll();
        });
    }

    CompletableFuture<Lease> grant(long idleMillis, long lifetimeMillis, Map<ByteString, ByteString> entries) {
        NewLease.Builder request = NewLease.newBuilder().setTtlMs(idleMillis).setLifetimeMs(lifetimeMillis).setForget(true);
        entries.forEach((key, value) -> request.addKeys(KeyValue.newBuilder().setKey(key).setValue(value)));
        return core.calls.grantDetached(request).thenApply(answer -> {
            Lease lease = answer.response.getResults(0).getLease();
            remember(lease.getId(), answer.sent, lease.getRemainingMs());
            return lease;
        });
    }

    CompletableFuture<Void> touch(long lease, long idleMillis) {
        long idle = Clock.fromMillis(idleMillis);
        if (deadlines.getOrDefault(lease, 0L) - Clock.now() < idle / 5) {
            return renew(KeepAliveRequest.newBuilder().addIds(lease), idleMillis);
        }
        if (!batches.containsKey(idleMillis)) {
            int delayMillis = LeaseCalls.backgroundDelayMillis(Math.min(idle, core.cluster.timeout));
            core.loop.after(Math.min(idle / 10, DELAY_MAX), () -> flush(idleMillis, delayMillis));
        }
        batches.computeIfAbsent(idleMillis, key -> new TreeSet<>()).add(lease);
        return Futures.done();
    }

    private CompletableFuture<?> flushAll() {
        new ArrayList<>(batches.keySet()).forEach(idleMillis -> flush(idleMillis, 0));
        return Futures.all(unanswered);
    }

    private void flush(long idleMillis, int delayMillis) {
        Set<Long> leases = batches.remove(idleMillis);
        if (leases == null) {
            return;
        }
        // After this time, the visitors count as idle. That limits the batches that wait during an outage.
        long end = Clock.now() + Clock.fromMillis(idleMillis);
        List<CompletableFuture<Void>> renewals = new ArrayList<>();
        for (List<Long> ids : LeaseCalls.batches(new ArrayList<>(leases))) {
            // Retries allow no delay.
            AtomicInteger nextDelay = new AtomicInteger(delayMillis);
            renewals.add(core.loop.retry(
                    () -> renew(KeepAliveRequest.newBuilder().addAllIds(ids).setMaxDelayMs(nextDelay.getAndSet(0)), idleMillis),
                    error -> error instanceof UnavailableException && Clock.now() < end && !core.loop.isClosed()));
        }
        CompletableFuture<Void> all = Futures.all(renewals);
        Futures.onFailure(all, error -> core.loop.log.warn("cannot renew " + leases.size() + " web sessions: " + error.getMessage()));
        unanswered.add(all);
        Futures.always(all, () -> unanswered.removeIf(CompletableFuture::isDone));
    }

    CompletableFuture<Void> extend(long lease, long idleMillis) {
        return renew(KeepAliveRequest.newBuilder().addIds(lease).setTtlMs(idleMillis), idleMillis);
    }

    private CompletableFuture<Void> renew(KeepAliveRequest.Builder request, long idleMillis) {
        return core.calls.renew(request.setExpectedTtlMs(idleMillis).build(), Clock.fromMillis(idleMillis)).thenAccept(answer -> {
            request.getIdsList().forEach(lease -> remember(lease, answer.sent, idleMillis));
            // These have ended, or their lifetime is nearly over.
            answer.response.getExceptionsList().forEach(lease -> remember(lease.getId(), answer.sent, lease.getRemainingMs()));
            if (answer.response.getRefusedCount() > 0) {
                throw new PermissionException("the user may not renew web sessions; grant that with `tenure role allow`");
            }
        });
    }

    private void remember(long lease, long sent, long remainingMillis) {
        deadlines.put(lease, Clock.deadline(sent, Clock.fromMillis(remainingMillis)));
        if (deadlines.size() > DEADLINES_MAX) {
            deadlines.remove(deadlines.keySet().iterator().next());
        }
    }
}
