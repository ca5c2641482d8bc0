package io.tenure.internal.services;

import static io.tenure.internal.runtime.Arguments.quote;
import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.InvalidArgumentException;
import io.tenure.PermissionException;
import io.tenure.StoreFullException;
import io.tenure.Subscription;
import io.tenure.UnavailableException;
import io.tenure.UnsupportedException;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.GrantSpec;
import io.tenure.internal.leases.WitnessRequest;
import io.tenure.internal.recipes.Rounds;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import io.tenure.internal.runtime.Program;
import io.tenure.services.DeregisteredException;
import io.tenure.services.Health;
import io.tenure.services.Registration;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/** A registered instance as its program sees it. It combines reports and checks, and lets a {@link Registrar} publish the result. */
final class RegistrationHandle implements Registration {
    /** Leaves room for the output in a request of 1.5 MiB. */
    private static final int VALUE_BYTES_MAX = 512 << 10;

    private final Loop loop;
    private final ServiceSpec service;
    private final String id;
    private final InstanceLease lease;
    private final Registrar registrar;
    private final Rounds rounds;
    private final List<Checker> checkers = new ArrayList<>();
    @SuppressWarnings("UndefinedEquals") // Futures are compared by identity.
    private final Set<CompletableFuture<Void>> waiters = new HashSet<>();
    /** The latest report that the loop has not taken yet. So a burst of reports queues only one task. */
    private final AtomicReference<Optional<Health>> inbox = new AtomicReference<>(Optional.empty());
    private Subscription closer = () -> {};
    private Subscription silence = () -> {};
    private Subscription repair = () -> {};
    /** When the last report becomes too old. */
    private long silentAt = Clock.FOREVER;
    private Health reported;
    /** The health of the current round, and the one that is known to be listed. */
    private @Nullable Health sent;
    private @Nullable Health listed;
    private @Nullable CompletableFuture<Void> stopped;
    private String lastWarning = "";
    private volatile @Nullable RuntimeException problem = new UnavailableException("the instance is not listed yet");

    /** Runs on the thread of the program, and throws if the service is invalid. */
    RegistrationHandle(Core core, ServiceSpec service) {
        this.service = service;
        loop = core.loop;
        id = service.id != null ? service.id : Scope.checkId(Program.host() + (service.port == 0 ? "" : "-" + service.port));
        reported = service.reportWithin > 0 ? Health.critical("no report yet") : Health.passing("");
        int size = Value.encode(service, reported, true).size();
        Arguments.require(size <= VALUE_BYTES_MAX, "the tags and metadata need " + size + " bytes; the limit is " + VALUE_BYTES_MAX);
        GrantSpec grantSpec = GrantSpec.of(service.lease.toBuilder().setHolder(service.name + "/" + id));
        if (service.port != 0) {
            grantSpec = grantSpec.witnessed(WitnessRequest.forServer(Addresses.endpoint(service.address, service.port)));
        }
        lease = new InstanceLease(core, grantSpec, this::failed);
        registrar = new Registrar(core, service, id, lease);
        rounds = new Rounds(core, this::round, this::failed, time -> {});
        for (CheckSpec check : service.checks) {
            checkers.add(new Checker(loop, check, service, this::healthChanged));
        }
    }

    void start() {
        if (loop.isClosed()) {
            stop(Loop.closedError());
            return;
        }
        closer = loop.onClose(() -> stop(Loop.closedError()));
        repair = loop.onRepair(() -> {
            lease.stopWaiting();
            checkers.forEach(Checker::restart);
        });
        checkers.forEach(Checker::start);
        rounds.start();
    }

    private CompletableFuture<Void> round() {
        // The tasks for these two steps can get lost if memory runs out.
        takeReport();
        if (Clock.now() >= silentAt) {
            noteSilence();
        }
        return registrar.round(() -> {
            Health health = health();
            if (!health.equals(listed)) {
                listed = null;
            }
            sent = health;
            return health;
        }).thenAccept(header -> {
            if (stopped == null) {
                listed = sent;
                problem = null;
                lastWarning = "";
                rounds.wakeAtChange(registrar.keyRange, header);
                tellWaiters();
            }
        });
    }

    /** Returns the worst result. Of several equally bad ones, it takes the first that has an output. */
    private Health health() {
        Health worst = reported;
        for (Checker checker : checkers) {
            int grantSpec = checker.verdict.level().compareTo(worst.level());
            if (grantSpec > 0 || (grantSpec == 0 && worst.output().isEmpty())) {
                worst = checker.verdict;
            }
        }
        return worst;
    }

    private void healthChanged() {
        if (!health().equals(sent)) {
            rounds.wake();
        }
        tellWaiters();
    }

    private void failed(RuntimeException error) {
        if (!lastWarning.equals(error.getClass().getName())) {
            lastWarning = error.getClass().getName();
            loop.log.warn(this + " may not be listed: " + error.getMessage());
        }
        if (error instanceof DeregisteredException) {
            stop(error);
        } else {
            note(error);
            rounds.wake();
        }
    }

    private void note(RuntimeException error) {
        problem = error;
        listed = null;
        tellWaiters();
    }

    private void tellWaiters() {
        RuntimeException error = problem;
        if (error != null && (stopped != null || needsOperator(error))) {
            new ArrayList<>(waiters).forEach(waiter -> waiter.completeExceptionally(error));
        } else if (health().equals(listed) && checkers.stream().allMatch(checker -> checker.hasVerdict)) {
            new ArrayList<>(waiters).forEach(waiter -> waiter.complete(null));
        }
    }

    private static boolean needsOperator(RuntimeException error) {
        return error instanceof PermissionException || error instanceof InvalidArgumentException || error instanceof UnsupportedException
                || error instanceof StoreFullException;
    }

    private CompletableFuture<Void> stop(RuntimeException why) {
        if (stopped != null) {
            return stopped;
        }
        closer.close();
        repair.close();
        silence.close();
        rounds.close();
        // The JVM may exit next, so commands get a moment to be killed.
        CompletableFuture<Void> checked = Futures.all(checkers.stream().map(Checker::stop).collect(Collectors.toList()));
        CompletableFuture<Void> done = CompletableFuture.allOf(lease.release(), loop.atMost(SECOND, checked));
        stopped = done;
        note(why);
        return done;
    }

    @Override
    public String id() {
        return id;
    }

    @Override
    public void report(Health health) {
        if (!inbox.getAndSet(Optional.of(Arguments.present("health", health))).isPresent()) {
            loop.execute(this::takeReport);
        }
    }

    private void takeReport() {
        Optional<Health> report = inbox.getAndSet(Optional.empty());
        if (!report.isPresent() || stopped != null) {
            return;
        }
        reported = report.get();
        healthChanged();
        if (service.reportWithin > 0) {
            silence.close();
            silentAt = Clock.now() + service.reportWithin;
            silence = loop.after(service.reportWithin, this::noteSilence);
        }
    }

    private void noteSilence() {
        silentAt = Clock.FOREVER;
        reported = Health.critical("no report for " + service.reportWithin / MILLISECOND + " ms");
        healthChanged();
    }

    @Override
    @SuppressWarnings("CollectionUndefinedEquality") // A waiter is equal only to itself.
    public CompletableFuture<Void> awaitListedAsync(Duration timeout) {
        long nanos = Arguments.nanos("timeout", timeout);
        return loop.submit(cancelled -> {
            takeReport();
            CompletableFuture<Void> waiter = new CompletableFuture<>();
            waiters.add(waiter);
            Futures.always(waiter, () -> waiters.remove(waiter));
            Futures.always(cancelled, () -> waiter.cancel(false));
            tellWaiters();
            loop.unless(waiter, nanos, () -> waiter.completeExceptionally(notListed()));
            return waiter;
        }, done -> {});
    }

    private UnavailableException notListed() {
        RuntimeException error = problem;
        return new UnavailableException(this + " was not listed in time, and keeps trying: "
                + (error == null ? "a check or the cluster has not answered yet" : error.getMessage()));
    }

    @Override
    public @Nullable RuntimeException problem() {
        return problem;
    }

    @Override
    public CompletableFuture<Void> closeAsync() {
        return loop.submit(() -> stop(new DeregisteredException("the registration is closed; to list the instance, register it again")));
    }

    @Override
    public String toString() {
        return "the instance " + quote(service.name + "/" + id);
    }
}
