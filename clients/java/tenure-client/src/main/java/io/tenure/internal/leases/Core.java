package io.tenure.internal.leases;

import io.tenure.internal.keys.Store;
import io.tenure.internal.keys.Watches;
import io.tenure.internal.net.Cluster;
import io.tenure.internal.runtime.Loop;

/** Creates and holds the components that all features of a client share, such as its event loop, its connections and its renewer. */
public final class Core {
    public final Loop loop;
    public final Cluster cluster;
    public final Store store;
    /** The stream for watches of this library that need no progress on request. */
    public final Watches watches;
    public final LeaseCalls calls;
    public final Renewer renewer;
    public final Revoker revoker;
    public final Grants grants;
    public final RunningWork work = new RunningWork();
    public final String holder;

    public Core(Cluster cluster, String holder) {
        this.cluster = cluster;
        this.holder = holder;
        loop = cluster.loop;
        store = new Store(cluster);
        watches = new Watches(cluster);
        calls = new LeaseCalls(cluster);
        renewer = new Renewer(cluster, calls);
        revoker = new Revoker(loop, calls);
        grants = new Grants(loop, calls, renewer, revoker, holder);
    }
}
