package io.tenure.services;

import io.tenure.Subscription;
import java.time.Duration;
import java.util.List;
import java.util.function.Consumer;

/**
 * The current instances of a service, in memory. While the cluster is unreachable, it keeps the last list. For up to 15 s after an outage,
 * healthy instances that become late or disappear stay healthy, so that they can register again.
 */
public interface InstanceList extends AutoCloseable {
    /** Returns an immutable list in the order of the IDs. It copies nothing, so you can call this for each request. */
    List<Instance> all();

    /** Like {@link #all}, but only with the instances that can take requests. */
    List<Instance> healthy();

    /** Calls back with all instances, now and after each change. Calls do not overlap, and can skip lists. */
    Subscription onChange(Consumer<? super List<Instance>> listener);

    /** Returns how old the list may be. While the cluster is reachable, that is a few seconds at most. */
    Duration age();

    /** Stops the updates. The last list stays available. */
    @Override
    void close();
}
