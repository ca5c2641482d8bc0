package io.tenure.internal.services;

import static io.tenure.internal.runtime.Clock.MILLISECOND;

import io.tenure.Subscription;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import io.tenure.services.Health;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.ThreadLocalRandom;

/** Runs one check again and again, and counts its results in a row. */
final class Checker {
    Health verdict = Health.critical("not checked yet");
    boolean hasVerdict;

    private final Loop loop;
    private final CheckSpec spec;
    private final Callable<Health> probe;
    private final Runnable changed;
    private Subscription timer = () -> {};
    private Subscription interrupter = () -> {};
    /** Completes when the thread of the last run is free. A probe that ignores its interrupt must not take more and more threads. */
    private CompletableFuture<?> returned = Futures.done();
    /** The results in a row that contradict the verdict. */
    private int againstCount;
    /** Steps from before a repair must not continue beside the new ones. */
    private int repairCount;
    private boolean isStopped;

    Checker(Loop loop, CheckSpec spec, ServiceSpec service, Runnable changed) {
        this.loop = loop;
        this.spec = spec;
        this.changed = changed;
        probe = spec.probe.bind(service.address, service.port, (int) Math.min(spec.timeout / MILLISECOND, Integer.MAX_VALUE));
    }

    /** The first pause is random, so that instances that start together are not checked together. */
    void start() {
        run(ThreadLocalRandom.current().nextLong(spec.pause));
    }

    /** Call this after memory ran out. The next run, or the end of the current one, may have been lost. */
    void restart() {
        repairCount++;
        timer.close();
        interrupter.close();
        returned = Futures.done();
        start();
    }

    private void run(long pause) {
        int repairsBefore = repairCount;
        CompletableFuture<Health> result = new CompletableFuture<>();
        if (returned.isDone()) {
            FutureTask<Health> task = new FutureTask<>(probe);
            interrupter = () -> task.cancel(true);
            returned = Futures.start(() -> loop.offload(() -> resultOf(task))).thenAccept(result::complete);
        }
        timer = loop.after(spec.timeout, () -> result.complete(noResult()));
        Futures.always(result, () -> {
            if (repairCount != repairsBefore) {
                return;
            }
            timer.close();
            interrupter.close();
            if (!isStopped) {
                timer = loop.after(pause, () -> run(spec.pause));
                count(result.join());
            }
        });
    }

    private Health resultOf(FutureTask<Health> task) {
        task.run();
        try {
            Health health = task.get();
            return health == null ? Health.critical("the check has returned null") : health;
        } catch (ExecutionException e) {
            return Health.critical(String.valueOf(e.getCause()));
        } catch (CancellationException | InterruptedException e) {
            return noResult();
        }
    }

    private Health noResult() {
        return Health.critical("no result within " + spec.timeout / MILLISECOND + " ms");
    }

    private void count(Health result) {
        againstCount = result.isCritical() == verdict.isCritical() ? 0 : againstCount + 1;
        // Neither a warning nor the first failure changes the health, so they count at once.
        boolean counts = againstCount == 0 || againstCount >= (verdict.isCritical() ? spec.passCount : spec.failCount);
        if (counts && (!hasVerdict || result.level() != verdict.level())) {
            againstCount = 0;
            verdict = result;
            hasVerdict = true;
            changed.run();
        }
    }

    /** Completes when the current run has ended. */
    CompletableFuture<?> stop() {
        isStopped = true;
        timer.close();
        interrupter.close();
        return returned;
    }
}
