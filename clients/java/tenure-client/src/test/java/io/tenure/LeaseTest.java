package io.tenure;

import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.nextOf;
import static io.tenure.support.Waiting.resultOf;
import static java.time.Duration.ofMillis;
import static java.time.Duration.ofMinutes;
import static java.util.Objects.requireNonNull;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;

/** The options of leases, and the lease table. */
class LeaseTest extends ServerFixture {
    private static final LeaseSpec PLAIN = LeaseSpec.ttl(LONG);

    @Test
    void aRevocationEndsKeysChildrenAndLocks() throws Exception {
        Lease lease = tenure.grant(PLAIN.key(name, "value"));
        Lease child = tenure.grant(LeaseSpec.childOf(lease));
        Lease renewedChild = tenure.grant(PLAIN.parent(lease));
        HeldLock held = child.lock(name).acquire();
        assertThat(child.ttl()).isZero();
        assertThat(child.remaining()).isPositive().isLessThan(LONG.multipliedBy(99).dividedBy(100));
        assertThat(lease.end()).isNull();
        assertThat(tenure.metric(Metric.LEASES_HELD)).isEqualTo(3);

        lease.revoke("done");
        for (Held dependent : Arrays.asList(child, renewedChild, held)) {
            assertThat(lossOf(dependent).kind()).isEqualTo(Loss.Kind.PARENT_LOST);
        }
        eventually(() -> assertThat(other.list(name)).isEmpty());
        LeaseInfo.End end = requireNonNull(lease.end());
        assertThat(end.cause()).isEqualTo(LeaseInfo.Cause.REVOKED_BY_CLIENT);
        assertThat(end.reason()).isEqualTo("done");
        assertThat(end.isReleased()).isTrue();
        assertThat(end.at()).isAfter(Instant.EPOCH);
        assertThat(child.end()).extracting(LeaseInfo.End::cause).isEqualTo(LeaseInfo.Cause.PARENT_ENDED);
        assertThatThrownBy(() -> lease.lock(name).acquire()).isInstanceOf(LeaseLostException.class);
        assertThatThrownBy(() -> other.grant(PLAIN.parent(lease.id()))).isInstanceOf(LeaseLostException.class);
    }

    @Test
    void aChildWithoutATtlCanEndAlone() throws Exception {
        Lease parent = tenure.grant(PLAIN);
        Lease child = tenure.grant(LeaseSpec.childOf(parent).forget());
        other.revoke("", child.id());
        assertThat(lossOf(child).kind()).isEqualTo(Loss.Kind.LEASE_ENDED);
        assertThat(child.end()).isNull();
        parent.check();
        assertFails(LeaseLostException.class, "give the child a TTL", () -> other.grant(LeaseSpec.childOf(parent)));
        assertFails(InvalidArgumentException.class, "TTL", () -> tenure.grant(LeaseSpec.childOf(parent).grace(LONG)));
    }

    @Test
    void aLifetimeEndsARenewedLease() throws Exception {
        Lease lease = tenure.grant(PLAIN.lifetime(SHORT));
        lossOf(lease);
        eventually(() -> assertThat(lease.end()).extracting(LeaseInfo.End::cause).isEqualTo(LeaseInfo.Cause.LIFETIME_OVER));
    }

    @Test
    void theTtlCanChange() {
        Lease lease = tenure.grant(PLAIN);
        for (Duration ttl : Arrays.asList(ofMinutes(90), ofMinutes(10))) {
            lease.setTtl(ttl);
            assertThat(lease.ttl()).isEqualTo(ttl);
            assertThat(ownLeases()).extracting(LeaseInfo::ttl).containsExactly(ttl);
            assertThat(lease.remaining()).isGreaterThan(LONG).isLessThan(ownLeases().get(0).remaining());
        }
    }

    @Test
    void aResourceHasTheQueueOfItsLock() throws Exception {
        Lease first = other.grant(PLAIN.resource(name, "a"));
        assertThat(tenure.election(name).leader()).isEqualTo(new Leader("a", first.token(), first.id()));
        assertThat(first.lock(name).tryAcquire()).isNull();
        assertFails(LockTimeoutException.class, "\"other\" holds", () -> tenure.grant(PLAIN.resource(name)));
        assertFails(LockTimeoutException.class, name, () -> tenure.grantWhenFree(PLAIN.resource(name), ofMillis(50)));
        awaitClaims(1);
        CompletableFuture<Lease> call = tenure.grantWhenFreeAsync(PLAIN.resource(name), LONG);
        awaitClaims(2);
        assertThat(other.leases(LeaseFilter.live().resource(name))).extracting(LeaseInfo::isWaiting).containsExactly(false, true);
        first.close();
        Lease second = resultOf(call);
        assertThat(second.txn().put(name, "b").commit().succeeded()).isTrue();
        assertThat(other.grantDetached(PLAIN.resource(name).queued()).state()).isEqualTo(LeaseInfo.State.PENDING);
        deleteClaims();
        assertThat(lossOf(second).kind()).isEqualTo(Loss.Kind.CLAIM_DELETED);
    }

    @Test
    void onlyTheHolderRenewsAHolderOnlyLease() throws Exception {
        Lease lease = tenure.grant(PLAIN.holderOnly());
        assertThat(lease.secret()).hasSizeGreaterThanOrEqualTo(16);
        assertFails(PermissionException.class, "secret", () -> other.renew(lease.id(), LONG));
        lease.setTtl(ofMinutes(40));
        lease.lock(name).shared().acquire();
        lease.lock(name).shared().acquire().close();
        lease.close();
        assertThat(lease.end()).extracting(LeaseInfo.End::isReleased).isEqualTo(true);
        assertThat(tenure.grant(PLAIN.holderOnly("0123456789abcdef")).secret()).isEqualTo("0123456789abcdef");
        assertThat(tenure.grant(PLAIN).secret()).isNull();
    }

    @Test
    void aTransactionNeedsItsLease() {
        Lease lease = tenure.grant(PLAIN);
        lease.txn().put(name, "first").commit();
        assertThat(other.txn().ifLeaseActive(lease.id(), ofMinutes(1)).commit().succeeded()).isTrue();
        assertThat(other.txn().ifLeaseActive(lease.id(), ofMinutes(31)).commit().succeeded()).isFalse();
        other.revoke("", lease.id());
        assertThatThrownBy(lease.txn().put(name, "second")::commit).isInstanceOf(LeaseLostException.class);
        assertThat(lease.isHeld()).isFalse();
        assertThat(other.list(name)).extracting(KeyValue::text).containsExactly("first");
    }

    @Test
    void aBatchGrantsAllOrNothing() {
        assertThat(tenure.grantAll(Collections.emptyList())).isEmpty();
        List<Lease> leases = tenure.grantAll(Collections.nCopies(10_000, PLAIN.forget()));
        assertThat(ownLeases()).hasSize(10_000);
        tenure.revoke("", leases.stream().mapToLong(Lease::id).toArray());
        assertThat(leases).noneMatch(Lease::isHeld);
        other.grant(PLAIN.resource(name));
        assertFails(LockTimeoutException.class, name, () -> tenure.grantAll(Arrays.asList(PLAIN, PLAIN.resource(name), PLAIN)));
        eventually(() -> assertThat(ownLeases()).isEmpty());
    }

    @Test
    void anyClientRenewsAndReleasesADetachedLease() {
        long id = tenure.grantDetached(PLAIN).id();
        assertThat(other.renew(id, ofMinutes(90))).isTrue();
        assertThat(ownLeases().get(0).remaining()).isGreaterThan(LONG);
        other.release(id);
        other.release(id);
        assertThat(other.renew(id, LONG)).isFalse();
    }

    @Test
    void filtersSelectRows() {
        Lease parent = other.grant(PLAIN);
        Lease lease = other.grant(PLAIN.holder(name).parent(parent).resource(name).key(name + "-key", new byte[1]));
        LeaseFilter live = LeaseFilter.live();
        for (LeaseFilter filter : Arrays.asList(live.ids(lease.id()), live.holder(name), live.keyPrefix(name), live.parent(parent.id()))) {
            assertThat(tenure.leases(filter.state(LeaseInfo.State.ACTIVE))).extracting(LeaseInfo::id).containsExactly(lease.id());
            assertThat(tenure.leases(filter.state(LeaseInfo.State.LATE))).isEmpty();
        }
        LeaseInfo row = tenure.leases(live.holder(name).withKeys()).get(0);
        assertThat(row.holder()).isEqualTo(name);
        assertThat(row.keys()).contains(name + "-key");
        assertThat(row.claims()).containsEntry(name, lease.token());
        assertThat(row.grantedAt()).isAfter(Instant.EPOCH);
        lease.close();
        assertThat(tenure.leases(LeaseFilter.ended().holder(name))).extracting(LeaseInfo::state).containsExactly(LeaseInfo.State.REVOKED);
    }

    @Test
    void aWatchReportsTheEndsDuringAnOutage() throws Exception {
        BlockingQueue<String> seen = new LinkedBlockingQueue<>();
        tenure.watchLeases(name, new LeaseListener() {
            @Override
            public void changed(LeaseInfo lease) {
                seen.add(lease.state().name());
            }

            @Override
            public void missedChanges(boolean includingEnds) {
                seen.add(includingEnds ? "missed ends" : "gap");
            }
        });
        other.grant(PLAIN).close();
        Lease lease = other.grant(PLAIN.key(name, ""));
        assertThat(nextOf(seen)).isEqualTo("ACTIVE");
        proxy.down();
        lease.close();
        other.put(name, "", ofMillis(100));
        eventually(() -> assertThat(other.get(name)).isNull());
        proxy.restore();
        eventually(() -> assertThat(seen).containsExactly("gap", "REVOKED", "EXPIRED"));
    }
}
