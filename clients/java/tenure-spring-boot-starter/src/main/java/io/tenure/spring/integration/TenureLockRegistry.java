package io.tenure.spring.integration;

import io.tenure.DistributedLock;
import io.tenure.Tenure;
import io.tenure.ThreadLock;
import io.tenure.internal.runtime.Arguments;
import io.tenure.spring.internal.LockKeys;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.integration.support.locks.ExpirableLockRegistry;

/**
 * The locks of Spring Integration. They are renewed until they are unlocked. The registry stores nothing, so it needs no cleanup.
 *
 * <p>Pass it to a {@link LockRegistryLeaderInitiator} for an election. The leader steps down when its lease is at risk.
 *
 * <p>With Spring Integration 7, it is also a {@code LockRegistry<DistributedLock>}. A lock with a TTL ends after that time. A re-entry can
 * extend the time, and never shortens it.
 */
// Version 7 adds a type parameter to the interface. Only the raw type works with both versions.
public final class TenureLockRegistry implements ExpirableLockRegistry {
    private static final String LEADER_SELECTOR = LockRegistryLeaderInitiator.class.getName() + "$LeaderSelector";
    /** Leaves room for proxies and decorators around the registry. */
    private static final int CALLER_DEPTH_MAX = 32;

    private final Tenure tenure;
    private final String prefix;

    /** The name of each lock is the prefix, such as {@code locks/}, and the text of its key. */
    public TenureLockRegistry(Tenure tenure, String prefix) {
        this.tenure = Arguments.present("client", tenure);
        this.prefix = Arguments.present("prefix", prefix);
    }

    /** Returns the lock for a string, a number, a UUID, or another key whose {@code toString()} identifies it. */
    @Override
    public ThreadLock obtain(Object lockKey) {
        DistributedLock lock = tenure.lock(prefix + LockKeys.text("key of the lock", lockKey));
        return TtlLocks.extend(isForLeader() ? new LeaderLock(lock.asJavaLock()) : lock.asJavaLock(), lock);
    }

    /** Only the caller distinguishes an election from other locks, whose holders must not be interrupted. */
    private static boolean isForLeader() {
        return StackWalker.getInstance().walk(frames -> frames.limit(CALLER_DEPTH_MAX)
                .anyMatch(frame -> frame.getClassName().equals(LEADER_SELECTOR) && frame.getMethodName().equals("<init>")));
    }

    /** Does nothing, because the client forgets each lock when it is unlocked. */
    @Override
    public void expireUnusedOlderThan(long age) {}
}
