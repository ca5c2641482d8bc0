package io.tenure.internal.leases;

import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.PermissionException;
import io.tenure.UnavailableException;
import io.tenure.internal.net.Errors;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import io.tenure.v1.RevokeRequest;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;

/** Revokes the leases that this program has given up, many in one request. It tries until that succeeds, or the client is closed. */
public final class Revoker {
    /** An operator can restore a permission or a password. */
    private static final long REFUSAL_PAUSE = 2 * SECOND;

    private final Loop loop;
    private final LeaseCalls calls;
    /** The next requests, by what they have besides their IDs. */
    private final Map<RevokeRequest, Map<Long, CompletableFuture<Void>>> unsent = new HashMap<>();
    @SuppressWarnings("UndefinedEquals") // Futures are compared by identity.
    private final Set<CompletableFuture<Void>> unanswered = new HashSet<>();

    public Revoker(Loop loop, LeaseCalls calls) {
        this.loop = loop;
        this.calls = calls;
        loop.onRepair(() -> {
            unanswered.clear();
            flush();
        });
    }

    /** Returns the result of the first request. */
    @SuppressWarnings("CollectionUndefinedEquality") // Futures are compared by identity.
    public CompletableFuture<Void> release(long id, String secret, String reason) {
        if (unsent.isEmpty()) {
            loop.execute(this::flush);
        }
        RevokeRequest params = RevokeRequest.newBuilder().setRelease(true).setSecret(secret).setReason(reason).build();
        CompletableFuture<Void> result =
                unsent.computeIfAbsent(params, key -> new TreeMap<>()).computeIfAbsent(id, key -> new CompletableFuture<>());
        unanswered.add(result);
        Futures.always(result, () -> unanswered.remove(result));
        return result;
    }

    /** Completes when the current requests have ended. */
    CompletableFuture<Void> drained() {
        return Futures.all(unanswered);
    }

    private void flush() {
        Map<RevokeRequest, Map<Long, CompletableFuture<Void>>> due = new HashMap<>(unsent);
        unsent.clear();
        due.forEach((params, results) -> LeaseCalls.batches(new ArrayList<>(results.entrySet())).forEach(batch -> send(params, batch)));
    }

    private void send(RevokeRequest params, List<Map.Entry<Long, CompletableFuture<Void>>> batch) {
        RevokeRequest.Builder request = params.toBuilder();
        batch.forEach(lease -> request.addIds(lease.getKey()));
        Futures.when(calls.revoke(request.build()), response -> batch.forEach(lease -> lease.getValue().complete(null)), error -> {
            if (Errors.isDenied(error) && batch.size() > 1) {
                // One lease must not keep the others alive.
                send(params, batch.subList(0, batch.size() / 2));
                send(params, batch.subList(batch.size() / 2, batch.size()));
                return;
            }
            loop.log.warn("could not revoke " + batch.size() + " leases: " + error.getMessage());
            batch.forEach(lease -> lease.getValue().completeExceptionally(error));
            boolean isRefused = error instanceof PermissionException;
            if (isRefused || error instanceof UnavailableException) {
                loop.after(isRefused ? REFUSAL_PAUSE : Loop.RETRY_PAUSE,
                        () -> batch.forEach(lease -> release(lease.getKey(), params.getSecret(), params.getReason())));
            }
        });
    }
}
