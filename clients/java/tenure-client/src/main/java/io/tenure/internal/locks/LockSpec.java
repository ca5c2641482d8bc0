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

    LockSpec(ByteString name, ByteString value) {
        this(Collections.singletonList(name), value, 0, 0);
    }

    private LockSpec(List<ByteString> names, ByteString value, int permits, long limit) {
        this.names = names;
        this.value = value;
        this.permits = permits;
        this.limit = limit;
    }

    ByteString name() {
        return names.get(0);
    }

    boolean isExclusive() {
        return value.isEmpty() || value.byteAt(0) != 0;
    }

    LockSpec shared() {
        Arguments.require(permits == 0, "a semaphore cannot also be a shared lock");
        return new LockSpec(names, Queues.SHARED, 0, limit);
    }

    LockSpec permits(int count) {
        Arguments.require(count > 0, "a semaphore needs at least 1 permit, not " + count);
        Arguments.require(!value.equals(Queues.SHARED), "a shared lock cannot also be a semaphore");
        return new LockSpec(names, Queues.PERMITTED, count, limit);
    }

    LockSpec and(String... more) {
        Set<ByteString> all = new TreeSet<>(ByteString.unsignedLexicographicalComparator());
        all.addAll(names);
        Arrays.stream(Arguments.present("names", more)).map(Arguments::lockName).forEach(all::add);
        Arguments.require(all.size() <= NAMES_MAX, "a lock has at most " + NAMES_MAX + " names, not " + all.size());
        return new LockSpec(new ArrayList<>(all), value, permits, limit);
    }

    LockSpec limit(long nanos) {
        return new LockSpec(names, value, permits, nanos);
    }
}
