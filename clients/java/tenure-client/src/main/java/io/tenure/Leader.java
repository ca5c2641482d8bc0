package io.tenure;

import java.util.Objects;
import org.jspecify.annotations.Nullable;

/** The candidate that leads an election. */
public final class Leader {
    private final String value;
    private final long token;
    private final long leaseId;

    /** Describes a leader. */
    public Leader(String value, long token, long leaseId) {
        this.value = value;
        this.token = token;
        this.leaseId = leaseId;
    }

    /** Returns the value of its campaign, or the one that it has proclaimed since. */
    public String value() {
        return value;
    }

    /** Returns its fencing token. */
    public long token() {
        return token;
    }

    /** Returns the lease of its claim. */
    public long leaseId() {
        return leaseId;
    }

    @Override
    public boolean equals(@Nullable Object other) {
        return other instanceof Leader && token == ((Leader) other).token && value.equals(((Leader) other).value);
    }

    @Override
    public int hashCode() {
        return Objects.hash(value, token);
    }

    @Override
    public String toString() {
        return value + " (token " + token + ")";
    }
}
