package io.tenure.internal.cache;

import com.google.protobuf.ByteString;
import io.tenure.internal.leases.LeaseCalls;
import java.nio.ByteBuffer;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;

/**
 * The IDs of leases that belong to a single entry. Half of such an ID is random, and the other half is a hash of that and the key. So each
 * client recognizes them without a request, and never revokes a session to which another program has attached the key.
 */
final class EntryLeases {
    private EntryLeases() {}

    static long newId(ByteString key) {
        return id(key, Math.max((int) (LeaseCalls.newId() >>> 32), 1));
    }

    static boolean belongsTo(ByteString key, long id) {
        return id > 0 && id == id(key, (int) (id >>> 32));
    }

    private static long id(ByteString key, int random) {
        byte[] input = ByteBuffer.allocate(Integer.BYTES + key.size()).putInt(random).put(key.toByteArray()).array();
        try {
            int hash = ByteBuffer.wrap(MessageDigest.getInstance("SHA-256").digest(input)).getInt();
            return ((long) random << 32) | Integer.toUnsignedLong(hash);
        } catch (NoSuchAlgorithmException e) {
            throw new AssertionError("each JVM has SHA-256", e);
        }
    }
}
