package io.tenure.internal.pools;

import com.google.protobuf.ByteString;
import java.util.regex.Pattern;

/** The keys of a pool, as the server writes them. */
final class PoolKeys {
    static final int SLOTS_MAX = 65_536;

    private static final Pattern NUMBER = Pattern.compile("0|[1-9][0-9]{0,4}");

    private PoolKeys() {}

    /** This key has the number of slots. It is also the prefix of all claims. */
    static ByteString slots(String pool) {
        return key(pool, "slots");
    }

    static ByteString lockName(String pool, int slot) {
        return key(pool, "slots/" + slot);
    }

    /** Returns the prefix of a worker's address and assignments. */
    static ByteString worker(String pool, long lease) {
        return key(pool, "workers/" + Long.toString(lease, 16) + "/");
    }

    private static ByteString key(String pool, String rest) {
        return ByteString.copyFromUtf8("/pools/" + pool + "/" + rest);
    }

    /** Parses a slot or a number of slots. Returns -1 for any other text. */
    static int number(String text) {
        int number = NUMBER.matcher(text).matches() ? Integer.parseInt(text) : -1;
        return number <= SLOTS_MAX ? number : -1;
    }
}
