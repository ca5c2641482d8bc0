package io.tenure;

/** Receives the changes of the lease table. */
@FunctionalInterface
public interface LeaseListener {
    /** Gets a lease whose state has changed: it was granted, is late or active again, or has ended. */
    void changed(LeaseInfo lease);

    /**
     * Says that changes may be missing, so the program should list the leases again. After a failover or a slow listener, the ends of
     * leases are still complete. They are missing too if the cluster has already forgotten them.
     */
    default void missedChanges(boolean includingEnds) {}
}
