package io.tenure.internal.leases;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.protobuf.ByteString;
import io.tenure.Subscription;
import io.tenure.internal.runtime.Loop;
import io.tenure.v1.NewLease;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;

/**
 * Asks the agent on this machine to end one lease as soon as this process has exited. The agent is then its <i>witness</i>.
 * clients/spec/README.md has the protocol.
 */
public final class WitnessRequest {
    /** The request is sent only once the lease queues for a lock. Until then, it is a plain lease. */
    final boolean waitsForLock;
    private final String address;
    private final String token = LeaseCalls.newSecret();

    private WitnessRequest(String address, boolean waitsForLock) {
        this.address = address;
        this.waitsForLock = waitsForLock;
    }

    public static WitnessRequest forLocks() {
        return new WitnessRequest("", true);
    }

    public static WitnessRequest forCache() {
        return new WitnessRequest("", false);
    }

    /** The workers of a server can outlive its process, so its HOST:PORT must refuse connections too. */
    public static WitnessRequest forServer(String address) {
        return new WitnessRequest(address, false);
    }

    /** Returns the same request with a new token, for another lease. */
    WitnessRequest forNewLease() {
        return new WitnessRequest(address, waitsForLock);
    }

    /** Gives a new lease the hash of the token, unless there can be no witness. */
    public NewLease.Builder addTo(NewLease.Builder lease) {
        try {
            return WitnessConnection.SOCKETS.isEmpty() ? lease
                    : lease.setReleaseHash(ByteString.copyFrom(MessageDigest.getInstance("SHA-256").digest(token.getBytes(UTF_8))));
        } catch (NoSuchAlgorithmException e) {
            throw new IllegalStateException("every JVM has SHA-256", e);
        }
    }

    /** Runs in the loop, and so must the closing of the result, which cancels the request. */
    public Subscription send(Loop loop, long id, boolean hasReleaseToken) {
        if (!hasReleaseToken) {
            WitnessConnection.warnOfTtl(loop, "the cluster is too old for release tokens");
            return () -> {};
        }
        return WitnessConnection.open(loop, (Long.toHexString(id) + " " + token + " " + address + "\n").getBytes(UTF_8));
    }
}
