package io.tenure.internal.pools;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import io.tenure.ClosedException;
import io.tenure.LeaseLostException;
import io.tenure.Pool;
import io.tenure.StoreFullException;
import io.tenure.Subscription;
import io.tenure.TenureException;
import io.tenure.UnavailableException;
import io.tenure.UnknownOutcomeException;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.GrantSpec;
import io.tenure.internal.leases.HeldLease;
import io.tenure.internal.net.Errors;
import io.tenure.internal.net.Rpc;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Blocking;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import io.tenure.v1.JoinPoolRequest;
import io.tenure.v1.JoinPoolResponse;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.BooleanSupplier;
import org.jspecify.annotations.Nullable;

/**
 * One call of {@link Pool#work}. It joins the pool for one {@link Term} after another, and starts a thread for each slot. The caller's
 * thread does that, because starting many threads on the event loop would delay renewals.
 */
final class Worker {
    private static final Rpc<JoinPoolRequest, JoinPoolResponse> JOIN =
            Rpc.unary("tenure.v1.Pools/Join", JoinPoolRequest.getDefaultInstance(), JoinPoolResponse.getDefaultInstance());
    /** The pause before the next attempt to join, after one has failed or its term has ended. */
    private static final long JOIN_PAUSE = 500 * MILLISECOND;

    private final Core core;
    private final GrantSpec session;
    private final long closeTimeout;
    private final JoinPoolRequest request;
    private final BooleanSupplier mustEnd;
    /** Only the loop uses this. */
    private boolean hasJoined;
    /** An error that repeats is logged once. */
    private String lastError = "";

    Worker(Core core, GrantSpec session, long closeTimeout, JoinPoolRequest request) {
        this.core = core;
        this.session = session;
        this.closeTimeout = closeTimeout;
        this.request = request;
        mustEnd = core.work.stopCheck();
    }

    void run(Pool.Work work) throws InterruptedException {
        while (!mustEnd.getAsBoolean()) {
            Term term = tryJoin();
            if (term != null) {
                lastError = "";
                serve(term, work);
            }
            if (!mustEnd.getAsBoolean()) {
                NANOSECONDS.sleep(Loop.jittered(JOIN_PAUSE));
            }
        }
    }

    private @Nullable Term tryJoin() throws InterruptedException {
        try {
            return Blocking.await(() -> core.loop.submit(cancelled -> core.grants.grant(session).thenCompose(this::join), Term::revoke));
        } catch (ClosedException e) {
            return null;
        } catch (TenureException e) {
            if (!isTemporary(e)) {
                throw e;
            } else if (!lastError.equals(e.toString())) {
                lastError = e.toString();
                core.loop.log.warn("joining the pool " + Arguments.quote(request.getPool()) + " again: " + e.getMessage());
            }
            return null;
        }
    }

    private static boolean isTemporary(TenureException error) {
        return error instanceof UnavailableException || error instanceof UnknownOutcomeException || error instanceof StoreFullException
                || error instanceof LeaseLostException || Errors.isLeaseMissing(error);
    }

    /** Runs on the loop. */
    private CompletableFuture<Term> join(HeldLease lease) {
        core.grants.tellWitness(lease, true);
        Term term = new Term(core, request.getPool(), lease, closeTimeout, mustEnd);
        CompletableFuture<Void> joined = core.cluster.call(JOIN, request.toBuilder().setLease(lease.id).setRejoin(hasJoined).build())
                .thenCompose(response -> {
                    hasJoined = true;
                    return term.start();
                });
        Futures.onFailure(joined, error -> term.revoke());
        return joined.thenApply(done -> term);
    }

    /** Returns when the term and all its work have ended. */
    private void serve(Term term, Pool.Work work) throws InterruptedException {
        List<Thread> threads = new ArrayList<>();
        try {
            startWorkUntilLeaving(term, work, threads);
        } catch (ClosedException | UnknownOutcomeException e) {
            // The client is closed, or memory ran out. Both end the session.
        } finally {
            core.loop.execute(term::leave);
            awaitEnd(threads);
            revoke(term);
        }
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
    }

    private void startWorkUntilLeaving(Term term, Pool.Work work, List<Thread> threads) throws InterruptedException {
        // Once the worker is leaving, a closing client waits only for the work on the slots. That work may be the caller of close.
        Subscription covered = core.work.add(term.lease.hold, term.lease, true, () -> core.loop.execute(term::leave));
        try {
            // In this order, a shutdown either finds the term, or the check sees the shutdown.
            if (mustEnd.getAsBoolean()) {
                return;
            }
            while (Blocking.await(() -> core.loop.submit(term::awaitSlots))) {
                threads.removeIf(thread -> !thread.isAlive());
                for (SlotHandle slot = term.unstarted.poll(); slot != null; slot = term.unstarted.poll()) {
                    threads.add(slot.start(work));
                }
            }
        } finally {
            covered.close();
        }
    }

    /** Waits even if the thread is interrupted, and keeps its flag. */
    private static void awaitEnd(List<Thread> threads) {
        boolean wasInterrupted = false;
        for (Thread thread : threads) {
            while (thread.isAlive()) {
                try {
                    thread.join();
                } catch (InterruptedException e) {
                    wasInterrupted = true;
                }
            }
        }
        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** Waits for the answer, because the program may exit next. */
    private void revoke(Term term) {
        try {
            Blocking.join(core.loop.submit(term::revoke));
        } catch (TenureException e) {
            // The client keeps trying in the background, unless it is closed.
        }
    }
}
