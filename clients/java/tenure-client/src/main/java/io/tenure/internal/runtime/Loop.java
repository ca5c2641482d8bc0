package io.tenure.internal.runtime;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import io.netty.channel.EventLoop;
import io.tenure.ClosedException;
import io.tenure.Metric;
import io.tenure.Subscription;
import io.tenure.UnavailableException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Future;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLongArray;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Predicate;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/**
 * The thread that owns the sockets and the state of a client. It never blocks, and never runs code of the program. Other threads enter it
 * with {@link #execute} and {@link #submit}.
 */
public final class Loop implements Executor {
    /** The first pause after an error. */
    public static final long RETRY_PAUSE = 25 * MILLISECOND;

    private static final long RETRY_PAUSE_MAX = 400 * MILLISECOND;

    public final Log log = new Log(Daemons.named("tenure-log"));
    private final RepairingEventLoop eventLoop = new RepairingEventLoop();
    public final EventLoop netty = eventLoop;
    private final Callbacks callbacks = new Callbacks(Daemons.named("tenure-callback"), eventLoop);
    private final Callbacks alarms = new Callbacks(Daemons.named("tenure-alarm"), eventLoop);
    private final Callbacks interrupts = new Callbacks(Daemons.named("tenure-interrupt"), eventLoop);
    private final ExecutorService helpers =
            new ThreadPoolExecutor(0, Integer.MAX_VALUE, 1, TimeUnit.SECONDS, new SynchronousQueue<>(), Daemons.named("tenure-helper"));
    private final AtomicLongArray metrics = new AtomicLongArray(Metric.values().length);
    private final Set<Reply<?>> replies = ConcurrentHashMap.newKeySet();
    private final Set<Supplier<CompletableFuture<?>>> closers = new LinkedHashSet<>();
    private final AtomicBoolean isClosed = new AtomicBoolean();
    private final CompletableFuture<Void> stopped = new CompletableFuture<>();

    public Loop() {
        onRepair(this::failCalls);
    }

    public static ClosedException closedError() {
        return new ClosedException("the client is closed; build a new one");
    }

    /** Runs a task on the loop, later. After the loop has stopped, it does nothing. */
    @Override
    public void execute(Runnable task) {
        try {
            netty.execute(() -> {
                if (!stopped.isDone()) {
                    eventLoop.runGuarded(task);
                }
            });
        } catch (RejectedExecutionException e) {
            // Whoever waits for the task has got an error from close.
        } catch (Error e) {
            noteError(e);
            throw e;
        }
    }

    /** Runs an operation on the loop. Return the result to the program unchanged, so that {@link Blocking} and cancellations work. */
    public <T extends @Nullable Object> CompletableFuture<T> submit(Supplier<CompletableFuture<T>> operation) {
        return start(cancelled -> operation.get(), new Reply<>(this, replies, value -> {}));
    }

    /**
     * Like {@link #submit(Supplier)}, for operations that wait or acquire something.
     *
     * @param operation gets a future that completes if the caller gives up
     * @param undo gets, on the loop, a result that the caller will never see
     */
    public <T extends @Nullable Object> CompletableFuture<T> submit(
            Function<CompletableFuture<Void>, CompletableFuture<T>> operation, Consumer<? super T> undo) {
        return start(operation, new Reply<T>(this, replies, undo).endWithStages());
    }

    private <T extends @Nullable Object> CompletableFuture<T> start(
            Function<CompletableFuture<Void>, CompletableFuture<T>> operation, Reply<T> reply) {
        replies.add(reply);
        if (isClosed()) {
            reply.outcome.completeExceptionally(closedError());
        }
        try {
            execute(() -> {
                if (reply.start()) {
                    // These are linked before the operation can fill the heap.
                    Consumer<T> succeed = reply::succeed;
                    Consumer<RuntimeException> fail = reply::fail;
                    Futures.when(Futures.start(() -> operation.apply(reply.cancelled)), succeed, fail);
                }
            });
        } catch (Error e) {
            // The task may be in the queue already.
            reply.noteErrorOfCaller(e);
            replies.remove(reply);
            throw e;
        }
        return reply;
    }

    /** Returns where code of the program runs. */
    public Executor callbacks() {
        return callbacks;
    }

    /** Returns where the program learns of risks and losses. These callbacks must not wait behind others. */
    public Executor alarms() {
        return alarms;
    }

    /** Returns where holders are interrupted. The loop cannot do that: an interrupt closes the thread's channel, which can block. */
    public Executor interrupts() {
        return interrupts;
    }

    /** Runs blocking code of this library on another thread, and completes the future on the loop. Callers limit how many run at once. */
    public <T> CompletableFuture<T> offload(Supplier<T> task) {
        // It is linked before the task can fill the heap.
        BiConsumer<T, Throwable> nothing = (value, error) -> {};
        try {
            return CompletableFuture.supplyAsync(task, guarded(helpers)).whenCompleteAsync(nothing, this);
        } catch (OutOfMemoryError e) {
            return Futures.failed(new UnavailableException("cannot start a thread: " + e.getMessage()));
        }
    }

    /** Use this for tasks whose future the loop waits for. In a full heap, a task can be unable even to fail its future. */
    public Executor guarded(Executor executor) {
        return task -> executor.execute(() -> {
            try {
                task.run();
            } catch (Error e) {
                noteError(e);
                throw e;
            }
        });
    }

    public Subscription after(long delay, Runnable task) {
        Future<?> timer = netty.schedule(() -> eventLoop.runGuarded(task), delay, NANOSECONDS);
        return () -> timer.cancel(false);
    }

    /** Runs a task after a delay, unless the future is complete by then. */
    public void unless(CompletableFuture<?> future, long delay, Runnable task) {
        if (!future.isDone()) {
            Futures.always(future, after(delay, task)::close);
        }
    }

    /** Returns a future that succeeds when another one ends in any way, or after a time. */
    public CompletableFuture<Void> atMost(long time, CompletableFuture<?> future) {
        CompletableFuture<Void> over = new CompletableFuture<>();
        Futures.always(future, () -> over.complete(null));
        unless(over, time, () -> over.complete(null));
        return over;
    }

    /** Repeats an operation with growing pauses, as long as the predicate accepts its error. */
    public <T> CompletableFuture<T> retry(Supplier<CompletableFuture<T>> operation, Predicate<RuntimeException> repeats) {
        return retry(operation, repeats, RETRY_PAUSE_MAX);
    }

    public <T> CompletableFuture<T> retry(Supplier<CompletableFuture<T>> operation, Predicate<RuntimeException> repeats, long pauseMax) {
        CompletableFuture<T> result = new CompletableFuture<>();
        new Runnable() {
            private long pause = RETRY_PAUSE / 2;

            @Override
            public void run() {
                Futures.when(Futures.start(operation), result::complete, error -> {
                    if (repeats.test(error)) {
                        pause = Math.min(2 * pause, pauseMax);
                        after(jittered(pause), this);
                    } else {
                        result.completeExceptionally(error);
                    }
                });
            }
        }.run();
        return result;
    }

    /** Shortens the pause before a retry by up to a half. Many clients fail at the same moment, and must not come back together. */
    public static long jittered(long pause) {
        return pause - ThreadLocalRandom.current().nextLong(pause / 2 + 1);
    }

    @SuppressWarnings("EnumOrdinal")
    public long count(Metric metric, long change) {
        return metrics.addAndGet(metric.ordinal(), change);
    }

    /** Reports an error that has aborted a step of the library on any thread. If memory ran out, the repairs follow. */
    public void noteError(Error error) {
        eventLoop.noteError(error);
    }

    void noteDamage() {
        eventLoop.noteDamage();
    }

    /** Says whether memory ran out, and the repairs are still to come. */
    public boolean isDamaged() {
        return eventLoop.isDamaged();
    }

    /** Runs a task on the loop each time after memory ran out, the earliest one first. Any thread may call this. */
    public Subscription onRepair(Runnable repair) {
        return eventLoop.onRepair(repair);
    }

    private void failCalls() {
        log.warn("the JVM ran out of memory; the client fails its running calls, gives its leases up, and connects again");
        new ArrayList<>(replies).forEach(Reply::abort);
    }

    /** Starts a cleanup when the client is closed, the latest one first. Until all have ended, requests still work. */
    public Subscription onClose(Supplier<CompletableFuture<?>> closer) {
        closers.add(closer);
        return () -> closers.remove(closer);
    }

    public boolean isClosed() {
        return isClosed.get();
    }

    /** Fails all calls, runs the cleanups and then the last task, and ends the threads. The program calls it, never the loop. */
    public void close(long timeout, Runnable last) {
        // The cleanups may never end if memory runs out. The leases then expire.
        onRepair(() -> stop(last));
        if (isClosed.compareAndSet(false, true)) {
            execute(() -> {
                replies.forEach(reply -> reply.outcome.completeExceptionally(closedError()));
                List<CompletableFuture<?>> cleanups = new ArrayList<>();
                new ArrayDeque<>(closers).descendingIterator().forEachRemaining(closer -> Log.catching(() -> cleanups.add(closer.get())));
                atMost(timeout, Futures.all(cleanups)).thenRunAsync(() -> stop(last), this);
            });
        }
        stopped.join();
        if (!netty.inEventLoop()) {
            // A servlet container closes the class loader next, but Netty still needs classes to close its sockets.
            netty.terminationFuture().awaitUninterruptibly(2, TimeUnit.SECONDS);
            log.flush(Clock.now());
        }
    }

    private void stop(Runnable last) {
        Log.catching(last);
        helpers.shutdownNow();
        callbacks.stop();
        alarms.stop();
        interrupts.stop();
        log.stop();
        // In the quiet period, gRPC closes its connections.
        netty.shutdownGracefully(10, 1000, TimeUnit.MILLISECONDS);
        stopped.complete(null);
    }
}
