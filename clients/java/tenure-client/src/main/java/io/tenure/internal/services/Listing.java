package io.tenure.internal.services;

import io.tenure.etcd.KeyValue;
import io.tenure.services.Instance;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/** An immutable snapshot of the instances of services. Another thread builds it, because that would block the event loop too long. */
final class Listing {
    static final Listing EMPTY =
            new Listing(Collections.emptyList(), new IdentityHashMap<>(), Collections.emptyList(), Collections.emptySet());

    final List<Instance> all;
    final List<Instance> healthy;

    /** Lets the next listing decode only the keys that have changed. */
    private final IdentityHashMap<KeyValue, InstanceView> decoded;
    private final List<Object> sources;
    /** It can have names without an instance. */
    private final Set<List<String>> inMaintenance;

    private Listing(List<Instance> all, IdentityHashMap<KeyValue, InstanceView> decoded, List<Object> sources,
            Set<List<String>> inMaintenance) {
        this.all = Collections.unmodifiableList(all);
        this.decoded = decoded;
        this.sources = sources;
        this.inMaintenance = inMaintenance;
        healthy = Collections.unmodifiableList(
                all.stream().filter(instance -> instance.state() == Instance.State.HEALTHY).collect(Collectors.toList()));
    }

    Listing next(List<KeyValue> keys, List<KeyValue> maintenance, Set<Long> lateLeases) {
        List<Object> current = Arrays.asList(keys, maintenance, lateLeases);
        if (current.equals(sources)) {
            return this;
        }
        Map<List<String>, String> reasons = new HashMap<>();
        maintenance.forEach(kv -> reasons.put(Scope.namesIn(kv.getKey()), kv.getValue().toStringUtf8()));
        List<Instance> instances = new ArrayList<>(keys.size());
        IdentityHashMap<KeyValue, InstanceView> views = new IdentityHashMap<>(keys.size());
        for (KeyValue kv : keys) {
            InstanceView view = decoded.containsKey(kv) ? decoded.get(kv) : decode(kv);
            if (view != null) {
                views.put(kv, view);
                instances.add(view.with(lateLeases.contains(kv.getLease()), reasons.get(Arrays.asList(view.service(), view.id()))));
            }
        }
        return new Listing(instances, views, current, reasons.keySet());
    }

    /** A listing with kept instances has no sources, so that {@link #next} does not return it again. */
    @SuppressWarnings("ReferenceEquality") // If nothing is kept, restore returns its argument.
    Listing withKept(Recovery recovery, Listing before, long now) {
        List<Instance> instances = recovery.restore(before.healthy, all, this::hasMaintenance, now);
        return instances == all ? this : new Listing(instances, decoded, Collections.emptyList(), inMaintenance);
    }

    boolean hasKept() {
        return sources.isEmpty() && !all.isEmpty();
    }

    private boolean hasMaintenance(Instance instance) {
        return inMaintenance.contains(Arrays.asList(instance.service(), instance.id()));
    }

    private static @Nullable InstanceView decode(KeyValue kv) {
        List<String> names = Scope.namesIn(kv.getKey());
        return names.isEmpty() ? null : new InstanceView(names, Value.decode(names.get(1), kv.getValue()), false, null);
    }
}
