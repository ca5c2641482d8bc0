package io.tenure.internal.web;

import static io.tenure.internal.runtime.Clock.MILLISECOND;

import io.tenure.UnavailableException;
import io.tenure.etcd.KeyValue;
import io.tenure.internal.leases.Core;
import io.tenure.internal.recipes.Work;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.web.WebSessionEndedException;
import io.tenure.web.WebSessionId;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;

/**
 * The unfinished changes of one web session in this client. It reads the session, runs the functions of the waiting changes in order, and
 * stores their result with one write. So only changes of different clients can conflict.
 */
final class ChangeQueue {
    /** Each conflict means that another change has succeeded. So a change makes this many attempts even if the cluster is slow. */
    private static final int ATTEMPTS_MIN = 32;
    private static final long BACKOFF_STEP = 5 * MILLISECOND;
    private static final long BACKOFF_MAX = 100 * MILLISECOND;
    /** After this time, a batch starts no further function, because a long batch would lose all conflicts. */
    private static final long BATCH_TIME_MAX = 50 * MILLISECOND;
    /** A function that takes longer may be waiting for a change behind it. */
    private static final long FUNCTION_TIME_MAX = 500 * MILLISECOND;

    /** Completes when the last change has left. The queue must not be used afterwards. */
    final CompletableFuture<Void> drained = new CompletableFuture<>();

    private final Core core;
    private final Namespace namespace;
    private final WebSessionId id;
    /** It has one element for each pending call of the program. */
    private final Set<Change> changes = new LinkedHashSet<>();
    private boolean hasStarted;

    ChangeQueue(Core core, Namespace namespace, WebSessionId id) {
        this.core = core;
        this.namespace = namespace;
        this.id = id;
    }

    void add(Change change) {
        changes.add(change);
        if (!hasStarted) {
            hasStarted = true;
            core.loop.execute(this::startBatch);
        }
    }

    private void startBatch() {
        changes.removeIf(change -> change.result.isDone());
        if (changes.isEmpty()) {
            drained.complete(null);
            return;
        }
        // For later changes, this read would be stale.
        List<Change> waiting = new ArrayList<>(changes);
        Futures.when(core.store.get(namespace.key(id)), stored -> {
            if (stored == null) {
                throw new WebSessionEndedException(id);
            }
            new Batch(stored, waiting).editNext();
        }, error -> fail(waiting, error));
    }

    private void fail(Collection<Change> failed, RuntimeException error) {
        failed.forEach(change -> change.result.completeExceptionally(error));
        startBatch();
    }

    private void retry(Collection<Change> conflicting) {
        long backoff = 0;
        for (Change change : conflicting) {
            change.conflictCount++;
            backoff = Math.max(backoff, change.conflictCount * BACKOFF_STEP);
            if (change.conflictCount >= ATTEMPTS_MIN && Clock.now() - change.startedAt > core.cluster.timeout) {
                change.result.completeExceptionally(
                        new UnavailableException("too many requests are changing the web session " + id + "; try again later"));
            }
        }
        core.loop.after(ThreadLocalRandom.current().nextLong(Math.min(backoff, BACKOFF_MAX)), this::startBatch);
    }

    /** The changes that share one read and one write. */
    private final class Batch {
        private final Document before;
        private final long revision;
        private final Iterator<Change> waiting;
        private final long startedAt = Clock.now();
        /** What the functions have returned or thrown. Both count only after the write, because they depend on the earlier changes. */
        private final Map<Change, CompletableFuture<Document>> outcomes = new LinkedHashMap<>();
        private Document after;

        Batch(KeyValue stored, List<Change> waiting) {
            this.waiting = waiting.iterator();
            before = Document.parse(namespace, stored);
            revision = stored.getModRevision();
            after = before;
        }

        void editNext() {
            Change change = waiting.next();
            Document input = after;
            await(change, Work.aside(core.loop, () -> change.edit.apply(input)));
        }

        private void await(Change change, CompletableFuture<Document> outcome) {
            Futures.always(core.loop.atMost(FUNCTION_TIME_MAX, outcome), () -> {
                if (outcome.isDone()) {
                    include(change, outcome);
                } else if (changes.size() == 1) {
                    await(change, outcome);
                } else {
                    // The others go first. The slow function then runs again in a queue of its own, where it delays nobody.
                    changes.remove(change);
                    Futures.when(outcome, stale -> new ChangeQueue(core, namespace, id).add(change), change.result::completeExceptionally);
                    write(change.writer);
                }
            });
        }

        /** A change of more than the data ends the batch, because its store decides about the lease. */
        private void include(Change change, CompletableFuture<Document> outcome) {
            outcomes.put(change, outcome);
            if (!outcome.isCompletedExceptionally()) {
                after = outcome.join();
            }
            if (waiting.hasNext() && after.differsOnlyInData(before) && Clock.now() - startedAt < BATCH_TIME_MAX) {
                editNext();
            } else {
                write(change.writer);
            }
        }

        private void write(SessionWriter writer) {
            Futures.when(Futures.start(() -> writer.replace(before, revision, after)), lease -> {
                if (lease.isPresent()) {
                    succeed(lease.getAsLong());
                } else {
                    retry(outcomes.keySet());
                }
            }, error -> fail(outcomes.keySet(), error));
        }

        private void succeed(long lease) {
            outcomes.forEach((change, outcome) -> Futures.forward(outcome.thenApply(session -> session.on(lease)), change.result));
            startBatch();
        }
    }
}
