package io.tenure.spring.shedlock;

import io.tenure.LeaseFilter;
import io.tenure.LeaseSpec;
import io.tenure.LockTimeoutException;
import io.tenure.Tenure;
import io.tenure.internal.runtime.Arguments;
import java.time.Duration;
import java.util.Optional;
import net.javacrumbs.shedlock.core.AbstractSimpleLock;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;

/**
 * The locks of ShedLock. Each is a lease with a TTL of {@code lockAtMostFor}, which is not renewed and outlives the application. The clocks
 * of the hosts need not agree. Times below 100 ms count as 100 ms, and an extension never shortens {@code lockAtMostFor}.
 */
public final class TenureLockProvider implements ExtensibleLockProvider {
    private static final Duration TTL_MIN = Duration.ofMillis(100);

    private final Tenure tenure;
    private final String prefix;

    /** The name of each lock is the prefix, such as {@code shedlock/}, and the name of its task. */
    public TenureLockProvider(Tenure tenure, String prefix) {
        this.tenure = Arguments.present("client", tenure);
        this.prefix = Arguments.present("prefix", prefix);
    }

    @Override
    public Optional<SimpleLock> lock(LockConfiguration task) {
        try {
            return Optional.of(new TaskLock(task, tenure.grantDetached(lease(task, task.getLockAtMostFor())).id()));
        } catch (LockTimeoutException e) {
            return Optional.empty();
        }
    }

    private LeaseSpec lease(LockConfiguration task, Duration time) {
        return LeaseSpec.ttl(ttl(time)).resource(prefix + task.getName());
    }

    private static Duration ttl(Duration time) {
        return time.compareTo(TTL_MIN) < 0 ? TTL_MIN : time;
    }

    /** One run of a task. */
    private final class TaskLock extends AbstractSimpleLock {
        private final long leaseId;

        TaskLock(LockConfiguration task, long leaseId) {
            super(task);
            this.leaseId = leaseId;
        }

        @Override
        protected void doUnlock() {
            Duration rest = Duration.between(ClockProvider.now(), lockConfiguration.getLockAtLeastUntil());
            if (rest.compareTo(Duration.ZERO) > 0) {
                // A lease cannot be shortened, so a second one takes over. If this fails, the first one stays until lockAtMostFor.
                tenure.grantDetached(lease(lockConfiguration, rest).queued().forget());
            }
            tenure.release(leaseId);
        }

        @Override
        protected Optional<SimpleLock> doExtend(LockConfiguration task) {
            boolean isHeld = tenure.renew(leaseId, ttl(task.getLockAtMostFor())) && hasClaim();
            return isHeld ? Optional.of(new TaskLock(task, leaseId)) : Optional.empty();
        }

        /** The lease of a broken lock can still be renewed. */
        private boolean hasClaim() {
            return tenure.leases(LeaseFilter.live().ids(leaseId)).stream().anyMatch(lease -> !lease.claims().isEmpty());
        }
    }
}
