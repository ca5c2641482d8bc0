package io.tenure.internal.services;

import static io.tenure.internal.runtime.Arguments.quote;

import io.tenure.services.Health;
import io.tenure.services.Instance;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import org.jspecify.annotations.Nullable;

/** An instance as the program sees it. */
final class InstanceView implements Instance {
    private final List<String> names;
    private final Value value;
    private final boolean isLate;
    private final @Nullable String maintenance;

    /** The names are those of {@link Scope#namesIn}. */
    InstanceView(List<String> names, Value value, boolean isLate, @Nullable String maintenance) {
        this.names = names;
        this.value = value;
        this.isLate = isLate;
        this.maintenance = maintenance;
    }

    InstanceView with(boolean late, @Nullable String reason) {
        return late == isLate && Objects.equals(reason, maintenance) ? this : new InstanceView(names, value, late, reason);
    }

    @Override
    public String service() {
        return names.get(0);
    }

    @Override
    public String id() {
        return names.get(1);
    }

    @Override
    public Instance.State state() {
        if (isLate) {
            return Instance.State.LATE;
        } else if (maintenance != null) {
            return Instance.State.MAINTENANCE;
        }
        return value.health.isCritical() ? Instance.State.CRITICAL : Instance.State.HEALTHY;
    }

    @Override
    public String address() {
        return value.address;
    }

    @Override
    public int port() {
        return value.port;
    }

    @Override
    public String endpoint() {
        return Addresses.endpoint(value.address, value.port);
    }

    @Override
    public List<String> tags() {
        return Collections.unmodifiableList(value.tags);
    }

    @Override
    public Map<String, String> meta() {
        return Collections.unmodifiableMap(value.meta);
    }

    @Override
    public Health health() {
        return value.health;
    }

    @Override
    public @Nullable String maintenance() {
        return maintenance;
    }

    private List<Object> fields() {
        return Arrays.asList(names, value.address, value.port, value.tags, value.meta, health(), isLate, Optional.ofNullable(maintenance));
    }

    @Override
    public boolean equals(@Nullable Object other) {
        return this == other || (other instanceof InstanceView && fields().equals(((InstanceView) other).fields()));
    }

    @Override
    public int hashCode() {
        return fields().hashCode();
    }

    @Override
    public String toString() {
        return service() + "/" + id() + " at " + quote(endpoint()) + ": " + state();
    }
}
