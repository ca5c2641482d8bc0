package io.tenure.internal.config;

import static io.tenure.internal.runtime.Arguments.quote;
import static io.tenure.internal.runtime.Clock.SECOND;
import static java.util.Objects.requireNonNull;
import static java.util.concurrent.CompletableFuture.completedFuture;

import io.tenure.ClosedException;
import io.tenure.InvalidArgumentException;
import io.tenure.PermissionException;
import io.tenure.Subscription;
import io.tenure.UnavailableException;
import io.tenure.config.Config;
import io.tenure.config.ConfigReader;
import io.tenure.internal.leases.Core;
import io.tenure.internal.recipes.Observers;
import io.tenure.internal.recipes.Rounds;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import java.io.IOException;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/** Reads a configuration set again after each change, and keeps the last valid version. Its overrides end in an outage too. */
final class ConfigFollower implements ConfigReader {
    /** How long the cluster has to confirm that an override continues, because its lease was renewed. */
    private static final long END_DELAY = SECOND;

    private final Core core;
    private final String set;
    private final @Nullable ConfigFile file;
    private final Observers observers;
    private final Rounds rounds;
    private final Subscription closer;
    private @Nullable Chain chain;
    /** Completes when the latest version is replaced, and ends its timers. */
    private CompletableFuture<Void> replaced = Futures.done();
    private volatile @Nullable Config latest;
    private volatile @Nullable RuntimeException problem;
    /** When the latest version was last known to be current. */
    private volatile long confirmedAt;

    ConfigFollower(Core core, String set, @Nullable ConfigFile file) {
        this.core = core;
        this.set = set;
        this.file = file;
        observers = new Observers(core.loop);
        rounds = new Rounds(core, this::update, this::failed, this::confirmed);
        closer = core.loop.onClose(() -> {
            close();
            return Futures.done();
        });
    }

    CompletableFuture<ConfigReader> start() {
        CompletableFuture<Void> first = Futures.recover(update(), RuntimeException.class, this::startWithFile);
        Futures.when(first, done -> rounds.start(), error -> close());
        return first.thenApply(done -> this);
    }

    private CompletableFuture<Void> startWithFile(RuntimeException error) {
        ConfigFile saved = file;
        if (saved == null || !(error instanceof UnavailableException || error instanceof PermissionException)) {
            throw error;
        }
        return core.loop.offload(() -> {
            try {
                confirmedAt = Clock.now() - saved.age();
                return saved.load();
            } catch (IOException | InvalidArgumentException e) {
                String message = error.getMessage() + "; and there is no saved version: " + quote(e.toString());
                throw error instanceof PermissionException ? new PermissionException(message) : new UnavailableException(message);
            }
        }).thenAccept(config -> {
            show(config);
            failed(error);
        });
    }

    /** After a change, another round follows. It finds the keys unchanged, and watches them. */
    private CompletableFuture<Void> update() {
        long sent = Clock.now();
        Chain old = chain;
        // After an outage, other values can have the same revisions.
        chain = null;
        CompletableFuture<Chain> read = old == null ? Chain.read(core, set)
                : old.refresh(core, header -> Chain.keyRanges(old.sets).forEach(keyRange -> rounds.wakeAtChange(keyRange, header)));
        return read.thenCompose(this::save).thenAccept(current -> {
            if (!observers.isClosed()) {
                chain = current;
                confirmedAt = sent;
                problem = null;
                show(current.config());
            }
            if (!current.equals(old)) {
                rounds.wake();
            }
        });
    }

    private void confirmed(long time) {
        Chain current = chain;
        ConfigFile target = file;
        confirmedAt = time;
        if (current != null && target != null) {
            // The next round writes it again.
            core.loop.offload(() -> target.has(current.config())).thenAccept(isSaved -> {
                if (!isSaved) {
                    rounds.wake();
                }
            });
        }
    }

    private void show(ConfigView config) {
        Config before = latest;
        latest = config;
        if (before != null && !before.toJson().equals(config.toJson())) {
            observers.changed();
        }
        replaced.complete(null);
        replaced = new CompletableFuture<>();
        long end = config.nextEnd();
        if (end < Clock.FOREVER) {
            long left = Math.max(end - Clock.now(), 0);
            core.loop.unless(replaced, Math.max(left, END_DELAY / 2), rounds::wake);
            core.loop.unless(replaced, left + END_DELAY, () -> show(config.asOf(Math.max(end, Clock.now() - END_DELAY))));
        }
    }

    /** Runs before the program sees the version, so that it never restarts with an older one. */
    private CompletableFuture<Chain> save(Chain current) {
        ConfigFile target = file;
        return target == null || observers.isClosed() ? completedFuture(current) : core.loop.offload(() -> {
            target.save(current.config());
            return current;
        });
    }

    private void failed(RuntimeException error) {
        if (problem == null) {
            core.loop.log.warn("using the last known version of the set " + quote(set) + ": " + error.getMessage());
        }
        problem = error;
    }

    @Override
    public Config latest() {
        return requireNonNull(latest);
    }

    @Override
    public Subscription onChange(Consumer<? super Config> listener) {
        Arguments.present("listener", listener);
        AtomicReference<String> seen = new AtomicReference<>("");
        return observers.add(() -> {
            Config config = latest();
            if (!config.toJson().equals(seen.getAndSet(config.toJson()))) {
                listener.accept(config);
            }
        });
    }

    @Override
    public @Nullable RuntimeException problem() {
        return observers.isClosed() ? new ClosedException("the reader is closed; follow the set again") : problem;
    }

    @Override
    public Duration age() {
        long since = confirmedAt;
        return Duration.ofNanos(Clock.now() - since);
    }

    @Override
    public void close() {
        observers.close();
        core.loop.execute(() -> {
            replaced.complete(null);
            rounds.close();
            closer.close();
        });
    }
}
