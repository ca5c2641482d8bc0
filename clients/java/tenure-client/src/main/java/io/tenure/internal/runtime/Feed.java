package io.tenure.internal.runtime;

import io.tenure.CompactedException;
import io.tenure.Subscription;
import io.tenure.Watch;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/** Passes changes to a listener of the program, in order. If the listener falls behind, it stops the source, and starts it again later. */
public final class Feed implements Watch {
    private static final long BACKLOG_BYTES_MAX = 16 << 20;
    /** Roughly what a change needs besides its data. */
    private static final long OVERHEAD_BYTES = 200;

    private final Loop loop;
    private final String subject;
    private final Function<Feed, Subscription> startSource;
    private final CompletableFuture<Void> ended = new CompletableFuture<>();
    private final Subscription closer;
    private final Subscription repair;
    private @Nullable Subscription source;
    private List<Runnable> backlog = new ArrayList<>();
    private long backlogBytes;
    private boolean isDelivering;
    private boolean hasStopped;
    private volatile boolean isClosed;

    /** Each source must continue where the previous one was closed. */
    public Feed(Loop loop, String subject, Function<Feed, Subscription> startSource) {
        this.loop = loop;
        this.subject = subject;
        this.startSource = startSource;
        closer = loop.onClose(() -> {
            close();
            return Futures.done();
        });
        repair = loop.onRepair(this::endIfDelivering);
        source = startSource.apply(this);
    }

    /** Queues a call of the listener, with the size of its data. */
    public void add(long bytes, Runnable call) {
        backlog.add(call);
        backlogBytes += bytes + OVERHEAD_BYTES;
        if (!isDelivering) {
            isDelivering = true;
            loop.execute(this::deliver);
        } else if (backlogBytes > BACKLOG_BYTES_MAX) {
            closeSource();
        }
    }

    /** Ends the watch after the queued calls. */
    public void fail(RuntimeException error) {
        loop.log.warn(subject + " has ended: " + error.getMessage());
        stop();
        add(0, () -> ended.completeExceptionally(error));
    }

    private void deliver() {
        List<Runnable> calls = backlog;
        backlog = new ArrayList<>();
        backlogBytes = 0;
        isDelivering = !calls.isEmpty();
        if (isDelivering) {
            loop.callbacks().execute(() -> callListener(calls));
        }
        if (source == null && !hasStopped) {
            source = startSource.apply(this);
        }
    }

    private void callListener(List<Runnable> calls) {
        try {
            calls.stream().filter(call -> !isClosed).forEach(Log::catching);
            loop.execute(this::deliver);
        } catch (Error e) {
            loop.noteError(e);
            throw e;
        }
    }

    /** Changes that were on their way to the listener when memory ran out may have been lost. */
    private void endIfDelivering() {
        if (isDelivering) {
            isClosed = true;
            CompactedException error = new CompactedException("the JVM ran out of memory, and changes may be missing; read the keys again");
            loop.callbacks().execute(() -> ended.completeExceptionally(error));
            fail(error);
        }
    }

    private void stop() {
        hasStopped = true;
        closer.close();
        repair.close();
        closeSource();
    }

    private void closeSource() {
        if (source != null) {
            source.close();
            source = null;
        }
    }

    @Override
    public CompletableFuture<Void> ended() {
        return ended;
    }

    @Override
    public void close() {
        isClosed = true;
        loop.execute(this::stop);
        loop.callbacks().execute(() -> ended.complete(null));
    }
}
