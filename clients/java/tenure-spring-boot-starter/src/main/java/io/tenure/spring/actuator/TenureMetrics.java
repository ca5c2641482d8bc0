package io.tenure.spring.actuator;

import io.micrometer.core.instrument.FunctionCounter;
import io.micrometer.core.instrument.FunctionTimer;
import io.micrometer.core.instrument.Gauge;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.binder.MeterBinder;
import io.tenure.Metric;
import io.tenure.Tenure;
import io.tenure.internal.runtime.Arguments;
import java.util.concurrent.TimeUnit;

/** Publishes the {@link Metric}s of a client as {@code tenure.client.*}. They have no tags, because lock names are unlimited. */
public final class TenureMetrics implements MeterBinder {
    /** Keeps the names apart from those of the server. */
    private static final String PREFIX = "tenure.client.";

    private final Tenure tenure;

    /** Describes the meters of a client. Reading them does not ask the cluster. */
    public TenureMetrics(Tenure tenure) {
        this.tenure = Arguments.present("client", tenure);
    }

    @Override
    public void bindTo(MeterRegistry registry) {
        gauge(registry, "locks.held", Metric.LOCKS_HELD, "Locks that are held");
        gauge(registry, "locks.waiting", Metric.LOCKS_WAITING, "Lock calls that wait");
        gauge(registry, "leases.held", Metric.LEASES_HELD, "Leases that are held, including sessions");
        gauge(registry, "leases.at.risk", Metric.LEASES_AT_RISK, "Leases that are about to be lost");
        counter(registry, "locks.timeouts", Metric.LOCK_TIMEOUTS, "Lock calls that gave up because someone else held the lock");
        counter(registry, "locks.lost", Metric.LOCKS_LOST, "Lost locks");
        counter(registry, "leases.lost", Metric.LEASES_LOST, "Lost leases");
        counter(registry, "renewals", Metric.RENEWALS, "Successful renewals of leases");
        counter(registry, "renewals.failed", Metric.RENEWALS_FAILED, "Renewals that were refused, or not answered in time");
        counter(registry, "connections.opened", Metric.CONNECTIONS_OPENED, "Established connections");
        counter(registry, "failovers", Metric.FAILOVERS, "Switches to another member");
        FunctionTimer.builder(PREFIX + "locks.acquired", tenure, client -> client.metric(Metric.LOCKS_ACQUIRED),
                client -> (double) client.metric(Metric.LOCK_WAIT_NANOS), TimeUnit.NANOSECONDS)
                .description("Acquisitions, and the time that they took").register(registry);
    }

    private void gauge(MeterRegistry registry, String name, Metric metric, String help) {
        Gauge.builder(PREFIX + name, tenure, client -> (double) client.metric(metric)).description(help).register(registry);
    }

    private void counter(MeterRegistry registry, String name, Metric metric, String help) {
        FunctionCounter.builder(PREFIX + name, tenure, client -> (double) client.metric(metric)).description(help).register(registry);
    }
}
