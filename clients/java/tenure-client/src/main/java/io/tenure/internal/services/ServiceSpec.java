package io.tenure.internal.services;

import io.tenure.v1.NewLease;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import org.jspecify.annotations.Nullable;

/** The settings with which an instance of a service is registered. The subclass sets the fields only on a new copy. */
public abstract class ServiceSpec {
    final String name;
    final String address;
    protected int port;
    @Nullable String id;
    protected List<String> tags = new ArrayList<>();
    protected Map<String, String> meta = new TreeMap<>();
    protected List<CheckSpec> checks = new ArrayList<>();
    /** Is 0 if reports do not expire. */
    protected long reportWithin;
    protected NewLease lease = NewLease.newBuilder().setTtlMs(10_000).setGraceMs(30_000).build();

    protected ServiceSpec(String name, String address) {
        this.name = Scope.checkName(name);
        Addresses.checkHost(address);
        this.address = address;
    }

    protected final void setId(String id) {
        this.id = Scope.checkId(id);
    }
}
