package io.tenure;

import java.io.Serializable;

/** How a holder found out that it no longer holds a lease or a lock. */
public final class Loss implements Serializable {
    private static final long serialVersionUID = 1L;

    /** The kinds of losses. Later versions may add more. */
    public enum Kind {
        /** No renewal was answered in time, the lifetime of the lease is over, or memory ran out. The lease may still exist. */
        DEADLINE_PASSED("it was not renewed in time"),
        /** The cluster no longer has the lease. {@link Lease#end} says why. */
        LEASE_ENDED("the lease expired or was revoked"),
        /** The key of the lock is gone. {@link HeldLock#breakReason} may say why. */
        CLAIM_DELETED("the lock was broken, or its lease has ended"),
        /** The parent of the lease was lost, or this program has ended the lease of the lock. */
        PARENT_LOST("the lease that it depends on has ended"),
        /** The time from {@link DistributedLock#expireAfter} is over, or the work on a {@link Slot} has not stopped in time. */
        HELD_TOO_LONG("it was held for longer than its limit"),
        /** This program has closed the client. */
        CLIENT_CLOSED("the client was closed"),
        /** This program has released the lock, or revoked the lease. Callbacks do not report this. */
        RELEASED("this program has released it");

        private final String text;

        Kind(String text) {
            this.text = text;
        }
    }

    /** What was lost. */
    private final String subject;
    /** How it was lost. */
    private final Kind kind;
    /** The error of the last renewal, or empty. */
    private final String detail;

    /** The subject names the lock or the lease. The detail is the error of the last renewal, or empty. */
    public Loss(String subject, Kind kind, String detail) {
        this.subject = subject;
        this.kind = kind;
        this.detail = detail;
    }

    /** Returns how it was lost. */
    public Kind kind() {
        return kind;
    }

    /** Returns the error of the last renewal, or an empty text. */
    public String detail() {
        return detail;
    }

    @Override
    public String toString() {
        return subject + " is no longer held: " + kind.text + (detail.isEmpty() ? "" : " (" + detail + ")");
    }
}
