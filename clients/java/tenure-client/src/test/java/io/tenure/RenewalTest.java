package io.tenure;

import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.nextOf;
import static java.time.Duration.ofMillis;
import static java.time.Duration.ofSeconds;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.support.Traffic;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;

/** Renewals, risks and losses under the faults of a network. */
class RenewalTest extends ServerFixture {
    @Test
    void renewalsContinueAfterErrors() throws Exception {
        // The first renewal is due after 6 s, and fails 5 s later. The lease is at risk after 12 s.
        Lease lease = tenure.grant(LeaseSpec.ttl(ofSeconds(18)));
        BlockingQueue<Boolean> risks = new LinkedBlockingQueue<>();
        lease.onAtRisk(() -> risks.add(lease.isAtRisk()));
        proxy.down();
        assertThat(nextOf(risks)).isTrue();
        assertThat(tenure.metric(Metric.LEASES_AT_RISK)).isOne();
        eventually(() -> assertThat(tenure.metric(Metric.RENEWALS_FAILED)).isPositive());
        proxy.restore();
        eventually(() -> assertThat(tenure.metric(Metric.LEASES_AT_RISK)).isZero());
        assertThat(lease.isAtRisk()).isFalse();
        lease.check();
    }

    @Test
    void onlyBackgroundRenewalsAllowADelay() {
        Traffic traffic = new Traffic(proxy);
        Lease lease = client(settings()).grant(LeaseSpec.ttl(ofSeconds(6)));
        eventually(() -> assertThat(traffic.streams()).anyMatch(sent -> sent.contains(endOfRenewal(6000, 120))));
        lease.setTtl(ofSeconds(16));
        assertThat(traffic.streams()).anyMatch(sent -> sent.contains(endOfRenewal(16_000, 0)));
    }

    /** Encodes {@code expected_ttl_ms} in two bytes, and {@code max_delay_ms} in one. */
    private static String endOfRenewal(int ttlMillis, int delayMillis) {
        return new String(new char[] {4 << 3, (char) (ttlMillis % 128 + 128), (char) (ttlMillis / 128), 5 << 3, (char) delayMillis});
    }

    @Test
    void renewalsLeaveTimeForAnElectionEvenWithOneEndpoint() {
        other.grant(LeaseSpec.ttl(ofSeconds(8)));
        tenure.grant(LeaseSpec.ttl(ofSeconds(4)));
        awaitRenewals(other, 2);
        // The intervals are 2667 ms and 267 ms. A third of the shorter TTL would allow at most 4 renewals.
        assertThat(tenure.metric(Metric.RENEWALS)).isGreaterThan(6);
    }

    @Test
    void aNewLockIsRenewedAfterALoss() throws Exception {
        Tenure client = client(settings().sessionTtl(SHORT));
        HeldLock first = client.lock(name).acquire();
        proxy.down();
        assertThat(lossOf(first).kind()).isEqualTo(Loss.Kind.DEADLINE_PASSED);
        proxy.restore();
        try (HeldLock second = client.lock(name).acquire()) {
            awaitRenewals(client, 3);
            assertThat(second.token()).isGreaterThan(first.token());
            assertThat(first.isHeld()).isFalse();
        }
        assertThat(client.metric(Metric.LEASES_LOST)).isOne();
        assertThat(client.metric(Metric.LOCKS_LOST)).isOne();
    }

    @Test
    void aLockIsAtRiskAndLostBeforeAnotherClientGetsIt() throws Exception {
        HeldLock held = client(settings().sessionTtl(ofSeconds(6))).lock(name).acquire();
        BlockingQueue<String> events = new LinkedBlockingQueue<>();
        held.onAtRisk(() -> events.add("at risk"));
        held.onLost(loss -> events.add("lost"));
        proxy.silence();
        other.lock(name).acquire();
        assertThat(held.isHeld()).isFalse();
        assertThat(held.remaining()).isZero();
        assertThat(nextOf(events)).isEqualTo("at risk");
        assertThat(nextOf(events)).isEqualTo("lost");
    }

    @Test
    void aLateLeaseComesBackWithoutItsLocks() throws Exception {
        BlockingQueue<LeaseInfo.State> states = new LinkedBlockingQueue<>();
        Lease lease = tenure.grant(LeaseSpec.ttl(SHORT).grace(LONG).key(name, "here"));
        other.watchLeases(name, changed -> states.add(changed.state()));
        HeldLock held = lease.lock(name).acquire();
        proxy.down();
        eventually(() -> assertThat(states).contains(LeaseInfo.State.LATE));
        assertThat(lease.isHeld()).isFalse();
        proxy.restore();

        Lease back = lease.recover();
        assertThat(back.id()).isEqualTo(lease.id());
        assertThat(other.get(name)).isNotNull();
        assertThat(claims()).isEmpty();
        assertThat(lease.isHeld()).isFalse();
        assertThatThrownBy(held::close).isInstanceOf(LockLostException.class);
        awaitRenewals(tenure, 2);
        back.lock(name).acquire().close();
        other.revoke("", back.id());
        assertThatThrownBy(back::recover).isInstanceOf(LeaseLostException.class);
    }

    @Test
    void anAdaptiveTtlGrowsOnASlowNetwork() {
        Lease lease = tenure.grant(LeaseSpec.ttl(ofSeconds(6)).adapt(ofSeconds(6), LONG));
        proxy.delay(ofMillis(750));
        eventually(() -> assertThat(lease.ttl()).isGreaterThan(ofSeconds(6)));
        lease.check();
    }
}
