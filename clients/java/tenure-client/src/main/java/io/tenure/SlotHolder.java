package io.tenure;

import java.util.Objects;
import org.jspecify.annotations.Nullable;

/** The worker that holds a slot of a {@link Pool}. */
public final class SlotHolder {
    private final String address;
    private final long token;

    /** A {@link PoolMap} creates these. */
    public SlotHolder(String address, long token) {
        this.address = address;
        this.token = token;
    }

    /** Returns the worker's {@linkplain Pool#address address}, or an empty text. */
    public String address() {
        return address;
    }

    /** Returns the fencing token of the slot. */
    public long token() {
        return token;
    }

    @Override
    public boolean equals(@Nullable Object other) {
        return other instanceof SlotHolder && address.equals(((SlotHolder) other).address) && token == ((SlotHolder) other).token;
    }

    @Override
    public int hashCode() {
        return Objects.hash(address, token);
    }

    @Override
    public String toString() {
        return address + " with token " + token;
    }
}
