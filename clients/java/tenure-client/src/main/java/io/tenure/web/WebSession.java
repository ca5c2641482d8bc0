package io.tenure.web;

/** A web session as it was read or written. It is immutable; see {@link WebSessions#change}. */
public interface WebSession {
    /** Returns the hash of its token. */
    WebSessionId id();

    /** Returns its user, idle timeout and data. */
    WebContent content();

    /** Returns its lease, for which {@link io.tenure.Leases#leases} shows the time left. A change can replace the lease. */
    long leaseId();
}
