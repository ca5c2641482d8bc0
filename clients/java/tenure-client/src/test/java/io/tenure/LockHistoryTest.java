package io.tenure;

import static io.tenure.support.Waiting.eventually;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.internal.locks.LockHistory;
import io.tenure.support.Auth;
import io.tenure.testing.TenureServer;
import org.junit.jupiter.api.Test;

/** A history that is in doubt confirms nothing, so its owner reloads. Nobody else holds these locks: only the fault causes the doubt. */
class LockHistoryTest extends ServerFixture {
    /** Returns a history that has confirmed a lock. On a busy machine, a replay can time out. */
    private LockHistory workingHistory(Tenure client) {
        LockHistory history = new LockHistory();
        eventually(() -> {
            try (HeldLock held = client.lock(name).acquire()) {
                history.recordRead(held);
            }
            assertThat(confirmsNextLock(history, client)).isTrue();
        });
        return history;
    }

    private boolean confirmsNextLock(LockHistory history, Tenure client) throws InterruptedException {
        try (HeldLock held = client.lock(name).acquire()) {
            return history.confirmNoOtherHolder(held);
        }
    }

    @Test
    void aHungMemberCausesDoubt() throws Exception {
        LockHistory history = workingHistory(tenure);
        try (HeldLock held = tenure.lock(name).acquire()) {
            proxy.silence();
            boolean isConfirmed = history.confirmNoOtherHolder(held);
            proxy.restore();
            assertThat(isConfirmed).isFalse();
            eventually(() -> assertThat(history.confirmNoOtherHolder(held)).isTrue());
        }
    }

    @Test
    void aDeniedWatchCausesDoubt() throws Exception {
        try (TenureServer secured = TenureServer.start()) {
            Auth.enable(secured, name);
            try (Tenure user = Auth.user(secured).sessionTtl(LONG).build()) {
                LockHistory history = workingHistory(user);
                try (HeldLock held = user.lock(name).acquire()) {
                    Auth.runAsRoot(secured, "role", "grant-permission", Auth.USER, "write", name, "--prefix");
                    boolean isConfirmed = history.confirmNoOtherHolder(held);
                    Auth.runAsRoot(secured, "role", "grant-permission", Auth.USER, "readwrite", name, "--prefix");
                    assertThat(isConfirmed).isFalse();
                }
            }
        }
    }

    @Test
    void aLostSessionCausesDoubt() throws Exception {
        LockHistory history = workingHistory(tenure);
        HeldLock witness = tenure.lock("witness").acquire();
        ownLeases().forEach(lease -> server.run("lease", "revoke", Long.toHexString(lease.id())));
        lossOf(witness);
        assertThat(confirmsNextLock(history, tenure)).isFalse();
    }

    @Test
    void aCompactionCausesDoubt() throws Exception {
        LockHistory history = workingHistory(tenure);
        server.run("compact", Long.toString(other.put("any", "value")));
        assertThat(confirmsNextLock(history, tenure)).isFalse();
    }
}
