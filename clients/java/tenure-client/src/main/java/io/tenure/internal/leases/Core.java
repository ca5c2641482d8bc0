package io.tenure.internal.leases;

import io.tenure.internal.keys.Store;
import io.tenure.internal.keys.Watches;
import io.tenure.internal.net.Cluster;
import io.tenure.internal.runtime.Loop;

/** The parts of a client on which locks and recipes build. */
public final class Core {
    public final Loop loop;
    public final Cluster cluster;
    public final Store store;
    /** The stream for watches of this library that need no progress on request. */
    public final Watches watches;
    public final LeaseCalls calls;
    public final Renewer renewer;
    public final Releases releases;
    public final Grants grants;
    public final String holder;

    public Core(Cluster cluster, String holder) {
        this.cluster = cluster;
        this.holder = holder;
        loop = cluster.loop;
        store = new Store(cluster);
        watches = new Watches(cluster);
        calls = new LeaseCalls(cluster);
        renewer = new Renewer(cluster, calls);
        releases = new Releases(loop, calls);
        grants = new Grants(loop, calls, renewer, releases, holder);
    }
}
