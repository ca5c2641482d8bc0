package io.tenure.spring.integration;

import io.tenure.Tenure;
import io.tenure.ThreadLock;
import io.tenure.internal.runtime.Arguments;
import io.tenure.spring.internal.LockKeys;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.integration.support.locks.ExpirableLockRegistry;

/**
 * The locks of Spring Integration. They are renewed until they are unlocked. The registry stores nothing, so it needs no cleanup.
 *
 * <p>Pass it to a {@link LockRegistryLeaderInitiator} for an election. The leader steps down at its first heartbeat after a loss.
 */
// Version 7 adds a type parameter to the interface. Only the raw type works with both versions.
public final class TenureLockRegistry implements ExpirableLockRegistry {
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
        return tenure.lock(prefix + LockKeys.text("key of the lock", lockKey)).asJavaLock();
    }

    /** Does nothing, because the client forgets each lock when it is unlocked. */
    @Override
    public void expireUnusedOlderThan(long age) {}
}
