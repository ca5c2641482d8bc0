package io.tenure;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import org.jspecify.annotations.Nullable;

/** A row of the lease table. Names that the user may not see are empty. */
public interface LeaseInfo {
    /** The states of a lease. */
    enum State {
        /** Another lease holds its resource. */
        PENDING,
        /** It is in force. */
        ACTIVE,
        /** Its TTL has run out, but not its grace period. */
        LATE,
        /** It has ended by itself. */
        EXPIRED,
        /** A client has ended it. */
        REVOKED,
        /** A state of a later version. */
        UNKNOWN
    }

    /** Why a lease has ended. */
    enum Cause {
        /** Its TTL and grace period ran out. */
        NOT_RENEWED,
        /** Its holder or someone else revoked it. */
        REVOKED_BY_CLIENT,
        /** Its parent expired or was revoked. */
        PARENT_ENDED,
        /** It reached its lifetime. */
        LIFETIME_OVER,
        /** A cause of a later version. */
        UNKNOWN
    }

    /** The end of a lease. */
    interface End {
        /** Returns why it ended. */
        Cause cause();

        /** Returns the text of the client that revoked it, or an empty one. */
        String reason();

        /** Returns the user who revoked it, or an empty text. */
        String revokedBy();

        /** Returns whether its own holder revoked it. */
        boolean isReleased();

        /** Returns the approximate time, for people to read. */
        Instant at();
    }

    /** Returns the ID. */
    long id();

    /** Returns the state. */
    State state();

    /** Returns the name of its holder. */
    String holder();

    /** Returns the ID of its parent, or 0. */
    long parent();

    /** Returns the TTL. */
    Duration ttl();

    /** Returns the time that was left when the server answered. */
    Duration remaining();

    /** Returns the approximate time of the grant, for people to read. */
    Instant grantedAt();

    /** Returns the locks and resources that it holds or waits for, each with its fencing token. */
    Map<String, Long> claims();

    /** Returns whether it has claims, but holds none of their resources. */
    boolean isWaiting();

    /** Returns its keys. Live leases have them only with {@link LeaseFilter#withKeys}. Ended ones keep 256 bytes of names. */
    List<String> keys();

    /** Returns its end, or null if it lives. */
    @Nullable End end();
}
