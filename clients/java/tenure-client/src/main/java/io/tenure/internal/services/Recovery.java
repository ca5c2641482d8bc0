package io.tenure.internal.services;

import static io.tenure.internal.runtime.Clock.SECOND;

import com.google.protobuf.ByteString;
import io.tenure.services.Instance;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Predicate;

/**
 * Keeps instances in the list of a {@link ServiceFollower} after an outage. Leases can expire during an outage although their instances
 * work. Recovery is the time in which they register again. See "Lists of instances" in clients/spec/README.md.
 */
final class Recovery {
    /** How often a recovery checks whether its time is over. */
    static final long CHECK_EVERY = SECOND;

    /** The cluster confirms a list more often than this while it is available. */
    private static final long OUTDATED_AFTER = 10 * SECOND;
    /** The longest recovery. */
    private static final long CATCH_UP_TIME = 15 * SECOND;
    /** How long an instance can stay healthy after the copy has lost it. On a flapping link, the recovery never ends. */
    private static final long KEPT_FOR_MAX = 2 * CATCH_UP_TIME;

    private final ReentrantLock mutex = new ReentrantLock();
    private long endsAt;
    /** When each kept instance was first late or missing. */
    private Map<ByteString, Long> keptSince = new HashMap<>();

    void lookForOutage(long age, long now) {
        mutex.lock();
        try {
            if (age >= OUTDATED_AFTER) {
                endsAt = Math.max(endsAt, now + Math.min(age, CATCH_UP_TIME));
            }
        } finally {
            mutex.unlock();
        }
    }

    /** Returns a list with the instances that are kept, or {@code listed} itself if there are none. */
    List<Instance> restore(List<Instance> healthyBefore, List<Instance> listed, Predicate<Instance> hasMaintenance, long now) {
        mutex.lock();
        try {
            return withKept(healthyBefore, listed, hasMaintenance, now);
        } finally {
            mutex.unlock();
        }
    }

    private List<Instance> withKept(List<Instance> healthyBefore, List<Instance> listed, Predicate<Instance> hasMaintenance, long now) {
        Map<ByteString, Long> earlier = keptSince;
        keptSince = new HashMap<>();
        if (now >= endsAt) {
            return listed;
        }
        Map<ByteString, Instance> all = new TreeMap<>(ByteString.unsignedLexicographicalComparator());
        listed.forEach(instance -> all.put(nameOf(instance), instance));
        for (Instance old : healthyBefore) {
            ByteString name = nameOf(old);
            Instance current = all.get(name);
            boolean isLost = current == null || (current.state() == Instance.State.LATE && !current.health().isCritical());
            long since = earlier.getOrDefault(name, now);
            if (isLost && !hasMaintenance.test(old) && now - since < KEPT_FOR_MAX) {
                keptSince.put(name, since);
                all.put(name, old);
            }
        }
        return keptSince.isEmpty() ? listed : new ArrayList<>(all.values());
    }

    /** These names sort like the keys. */
    private static ByteString nameOf(Instance instance) {
        return ByteString.copyFromUtf8(instance.service() + "/" + instance.id());
    }
}
