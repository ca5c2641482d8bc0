package io.tenure.services;

import static io.tenure.internal.runtime.Clock.MILLISECOND;

import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.services.Addresses;
import io.tenure.internal.services.CheckSpec;
import io.tenure.internal.services.ServiceSpec;
import io.tenure.v1.NewLease;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.function.Consumer;

/** Implements the methods of {@link Service}. The settings are in the base class, where the code that registers instances can read them. */
final class DefaultService extends ServiceSpec implements Service, Cloneable {
    DefaultService(String name, String address) {
        super(name, address);
    }

    @Override
    public Service port(int port) {
        Addresses.checkPort(port);
        return with(copy -> copy.port = port);
    }

    @Override
    public Service id(String id) {
        return with(copy -> copy.setId(id));
    }

    @Override
    public Service tags(String... more) {
        List<String> all = new ArrayList<>(tags);
        for (String tag : Arguments.present("tags", more)) {
            all.add(Arguments.text("tag", tag).toStringUtf8());
        }
        return with(copy -> copy.tags = all);
    }

    @Override
    public Service meta(String name, String value) {
        Map<String, String> all = new TreeMap<>(meta);
        all.put(Arguments.text("name", name).toStringUtf8(), Arguments.text("value", value).toStringUtf8());
        return with(copy -> copy.meta = all);
    }

    @Override
    public Service check(Check check) {
        Arguments.require(check instanceof CheckSpec, "create the check with a static method of Check");
        List<CheckSpec> all = new ArrayList<>(checks);
        all.add((CheckSpec) check);
        return with(copy -> copy.checks = all);
    }

    @Override
    public Service reportWithin(Duration time) {
        return with(copy -> copy.reportWithin = Arguments.positiveNanos("time for reports", time));
    }

    @Override
    public Service ttl(Duration ttl) {
        return withLease(lease.toBuilder().setTtlMs(Arguments.ttlMillis(ttl)));
    }

    @Override
    public Service grace(Duration grace) {
        return withLease(lease.toBuilder().setGraceMs(Arguments.nanos("grace period", grace) / MILLISECOND));
    }

    @Override
    public Service holderOnly() {
        return withLease(lease.toBuilder().setHolderOnly(true));
    }

    @Override
    public Service reserved() {
        return withLease(lease.toBuilder().setReserved(true));
    }

    private Service withLease(NewLease.Builder changed) {
        return with(copy -> copy.lease = changed.build());
    }

    private Service with(Consumer<DefaultService> change) {
        try {
            DefaultService copy = (DefaultService) clone();
            change.accept(copy);
            return copy;
        } catch (CloneNotSupportedException e) {
            throw new AssertionError(e);
        }
    }
}
