package io.tenure.internal.locks;

import com.google.protobuf.ByteString;
import io.tenure.internal.runtime.Arguments;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;

/** The immutable options of a lock: its names, whether it is exclusive, shared or a semaphore, and how long it may be held. */
final class LockSpec {
    /** Two operations for each name fit into the default limit of a transaction. */
    private static final int NAMES_MAX = 64;

    final List<ByteString> names;
    /** The value of the claims: their kind, or a candidate. */
    final ByteString value;
    /** 0 unless it is a semaphore. */
    final int permits;
    /** How long it may be held, or 0. */
    final long limit;
    /** Says that the claims have the number of permits, instead of the key NAME. */
    final boolean isEphemeral;

    LockSpec(ByteString name, ByteString value) {
        this(Collections.singletonList(name), value, 0, 0, false);
    }

    private LockSpec(List<ByteString> names, ByteString value, int permits, long limit, boolean isEphemeral) {
        this.names = names;
        this.value = value;
        this.permits = permits;
        this.limit = limit;
        this.isEphemeral = isEphemeral;
    }

    ByteString name() {
        return names.get(0);
    }

    boolean isExclusive() {
        return value.isEmpty() || value.byteAt(0) != 0;
    }

    boolean isShared() {
        return value.equals(Queues.SHARED);
    }

    boolean isResizable() {
        return permits > 0 && !isEphemeral;
    }

    /** Checks what depends on several options, which can come in any order. */
    void validate() {
        Arguments.require(!isEphemeral || permits > 0, "only a semaphore can be ephemeral; set its permits");
    }

    LockSpec shared() {
        Arguments.require(permits == 0, "a semaphore cannot also be a shared lock");
        return new LockSpec(names, Queues.SHARED, 0, limit, isEphemeral);
    }

    LockSpec permits(int count) {
        Arguments.require(count > 0, "a semaphore needs at least 1 permit, not " + count);
        Arguments.require(!isShared(), "a shared lock cannot also be a semaphore");
        return new LockSpec(names, isEphemeral ? Queues.permittedAmong(count) : Queues.PERMITTED, count, limit, isEphemeral);
    }

    LockSpec ephemeral() {
        return new LockSpec(names, permits > 0 ? Queues.permittedAmong(permits) : value, permits, limit, true);
    }

    LockSpec withNames(List<ByteString> sorted) {
        return new LockSpec(sorted, value, permits, limit, isEphemeral);
    }

    LockSpec and(String... more) {
        Set<ByteString> all = new TreeSet<>(ByteString.unsignedLexicographicalComparator());
        all.addAll(names);
        Arrays.stream(Arguments.present("names", more)).map(Arguments::lockName).forEach(all::add);
        Arguments.require(all.size() <= NAMES_MAX, "a lock has at most " + NAMES_MAX + " names, not " + all.size());
        return withNames(new ArrayList<>(all));
    }

    LockSpec limit(long nanos) {
        return new LockSpec(names, value, permits, nanos, isEphemeral);
    }
}
