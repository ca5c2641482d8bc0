package io.tenure.internal.locks;

import static io.tenure.internal.runtime.Clock.MILLISECOND;

import com.google.protobuf.ByteString;
import io.tenure.etcd.KeyValue;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;

/**
 * Runs the lock call of a thread that adds names to a lock that it holds. Such a thread can be part of a deadlock only if someone waits
 * for one of its locks. So the guard reads their queues regularly, and ends the call's wait when it finds a waiter.
 */
final class DeadlockGuard {
    /** Most waits end before the first check. A random addition makes it unlikely that both sides of a deadlock give up. */
    private static final long CHECK_INTERVAL_MIN = 500 * MILLISECOND;

    private DeadlockGuard() {}

    static CompletableFuture<Acquisition> run(Loop loop, LockCall call, List<Acquisition> held) {
        CompletableFuture<Acquisition> result = call.run();
        checkLater(loop, call, held, result);
        return result;
    }

    private static void checkLater(Loop loop, LockCall call, List<Acquisition> held, CompletableFuture<?> result) {
        loop.unless(result, CHECK_INTERVAL_MIN + ThreadLocalRandom.current().nextLong(CHECK_INTERVAL_MIN), () -> {
            Futures.values(held.stream().map(DeadlockGuard::hasWaiters)).whenComplete((answers, error) -> {
                if (error == null && answers.contains(true)) {
                    call.stopWaiting();
                } else {
                    checkLater(loop, call, held, result);
                }
            });
        });
    }

    private static CompletableFuture<Boolean> hasWaiters(Acquisition held) {
        return Futures.values(held.spec.names.stream().map(name -> hasWaiters(held, name)))
                .thenApply(answers -> answers.contains(true) || held.hasLocalWaiters());
    }

    private static CompletableFuture<Boolean> hasWaiters(Acquisition held, ByteString name) {
        long token = held.claim().token;
        return held.core.store.read(Queues.keyRange(name).range().setMinCreateRevision(token)).thenApply(response -> {
            List<KeyValue> claims = Queues.claimsIn(name, response);
            return claims.size() > 1 && claims.get(0).getCreateRevision() == token
                    && !claims.stream().allMatch(claim -> claim.getValue().equals(Queues.SHARED));
        });
    }
}
