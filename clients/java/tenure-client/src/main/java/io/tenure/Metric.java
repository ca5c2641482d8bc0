package io.tenure;

/** The figures of a client, for {@link Tenure#metric}. Later versions may add more. */
public enum Metric {
    /** The locks that are held now. */
    LOCKS_HELD,
    /** The lock calls that wait now. */
    LOCKS_WAITING,
    /** The leases that are held now, including sessions. */
    LEASES_HELD,
    /** The leases that are at risk now. */
    LEASES_AT_RISK,
    /** Counts acquisitions. */
    LOCKS_ACQUIRED,
    /** Sums up the nanoseconds that these acquisitions took. */
    LOCK_WAIT_NANOS,
    /** Counts lock calls that gave up because someone else held the lock. */
    LOCK_TIMEOUTS,
    /** Counts lost locks. */
    LOCKS_LOST,
    /** Counts lost leases. */
    LEASES_LOST,
    /** Counts successful renewals of leases. */
    RENEWALS,
    /** Counts renewals that no member answered in time, or that were refused. */
    RENEWALS_FAILED,
    /** Counts established connections. */
    CONNECTIONS_OPENED,
    /** Counts switches to another member. */
    FAILOVERS
}
