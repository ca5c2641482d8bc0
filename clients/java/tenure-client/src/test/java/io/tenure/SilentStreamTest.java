package io.tenure;

import static io.tenure.support.Waiting.TIMEOUT;
import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.nextOf;
import static io.tenure.support.Waiting.resultOf;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.services.InstanceList;
import io.tenure.services.Service;
import io.tenure.support.Proxy;
import io.tenure.support.StreamFaults;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Predicate;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;

/** Behind a proxy for gRPC, one stream can be silent while the others of its connection work. */
class SilentStreamTest extends StreamFixture {
    /** The headers of an HTTP/2 frame and of a gRPC message. */
    private static final int EMPTY_REQUEST_BYTES = 9 + 5;

    @Test
    void watchesOfKeysAndLeasesContinue() throws Exception {
        Lease lease = other.grant(LeaseSpec.ttl(LONG).key(name, "first"));
        BlockingQueue<KeyEvent> events = new LinkedBlockingQueue<>();
        BlockingQueue<LeaseInfo> leases = new LinkedBlockingQueue<>();
        tenure.watchLeases(name, leases::add);
        tenure.watch(name, events::add);
        other.put(name + "/other", "second");
        assertThat(nextOf(events).text()).isEqualTo("second");

        faults.silenceOpenStreams();
        lease.close();
        assertThat(nextOf(events).isDeleted()).isTrue();
        assertThat(nextOf(leases).id()).isEqualTo(lease.id());
    }

    @Test
    void aWatchOfLeasesReportsSilenceWithoutALaterChange() throws Exception {
        CompletableFuture<Boolean> missed = new CompletableFuture<>();
        tenure.watchLeases(name, new LeaseListener() {
            @Override
            public void changed(LeaseInfo lease) {}

            @Override
            public void missedChanges(boolean includingEnds) {
                missed.complete(includingEnds);
            }
        });
        faults.silenceOpenStreams();
        other.put(name, "value", LONG);
        assertThat(resultOf(missed)).isFalse();
    }

    @Test
    void aDetachedLeaseIsExtended() {
        long id = tenure.grantDetached(LeaseSpec.ttl(LONG).resource(name)).id();
        assertThat(tenure.renew(id, LONG)).isTrue();
        faults.silenceOpenStreams();
        assertThat(tenure.renew(id, LONG.multipliedBy(2))).isTrue();
        assertThat(ownLeases().get(0).remaining()).isGreaterThan(LONG);
    }

    @Test
    void aWaiterGetsTheLockEvenIfAllItsWatchesAreSilent() throws Exception {
        HeldLock held = other.lock(name).acquire();
        AtomicInteger watchCount = new AtomicInteger();
        // A request for a watch begins with its key. Transactions have other fields before it.
        Pattern watch = Pattern.compile("(?s).{14}\n.\n." + name);
        faults.silenceFrom(frame -> watch.matcher(frame).lookingAt() && watchCount.incrementAndGet() > 0);
        CompletableFuture<HeldLock> waiter = tenure.lock(name).acquireAsync();
        eventually(() -> assertThat(watchCount).hasValueGreaterThan(1));
        held.close();
        resultOf(waiter).close();
    }

    @Test
    void lostCallsAreRepeatedAtTheOnlyEndpoint() throws Exception {
        AtomicBoolean losesNext = new AtomicBoolean(true);
        faults.silenceFrom(frame -> frame.contains(name) && losesNext.getAndSet(false));
        tenure.put(name, "value", LONG);
        losesNext.set(true);
        assertThat(tenure.get(name).version()).isOne();
        losesNext.set(true);
        tenure.lock(name).acquire(LONG).close();
    }

    @Test
    void copiesDoNotFallInStepWithTheRoundRobinOfTwoProxies() {
        other.put(name, "value");
        try (Proxy second = Proxy.to(server.endpoint())) {
            faults.silenceFrom(isAfterPause());
            new StreamFaults(second).silenceFrom(isAfterPause());
            try (Tenure client = settings().endpoints(proxy.endpoint(), second.endpoint()).build()) {
                assertThat(client.get(name).version()).isOne();
            }
        }
    }

    @Test
    void pairsOfCopiesAreSentEvenIfTheProbesAreLostToo() {
        other.put(name, "value");
        try (Proxy second = Proxy.to(server.endpoint())) {
            StreamFaults[] balancers = {faults, new StreamFaults(second)};
            try (Tenure client = settings().endpoints(proxy.endpoint(), second.endpoint()).build()) {
                client.ping();
                for (StreamFaults balancer : balancers) {
                    Predicate<String> isAlone = isAfterPause();
                    // The empty request that opens a connection passes.
                    balancer.silenceFrom(frame -> frame.contains(name) ? isAlone.test(frame) : frame.length() > EMPTY_REQUEST_BYTES);
                }
                assertThat(client.get(name).version()).isOne();
            }
        }
    }

    /** During each pause, other calls take the turns of all members that work. */
    private Predicate<String> isAfterPause() {
        long pauseNanos = 200_000_000;
        AtomicLong sentAt = new AtomicLong(System.nanoTime() - pauseNanos);
        return frame -> frame.contains(name) && System.nanoTime() - sentAt.getAndSet(System.nanoTime()) >= pauseNanos;
    }

    @Test
    void aListOfServicesNoticesALateLease() throws Exception {
        try (Proxy cable = Proxy.to(server.endpoint()); Tenure owner = settings().endpoints(cable.endpoint()).build()) {
            owner.services().register(Service.of(name, "127.0.0.1").ttl(SHORT).grace(LONG)).awaitListed(TIMEOUT);
            InstanceList list = tenure.services().follow(name);
            cable.down();
            eventually(() -> assertThat(list.healthy()).isEmpty());
            faults.silenceOpenStreams();
            cable.restore();
            eventually(() -> assertThat(list.healthy()).hasSize(1));
        }
    }

    @Test
    void aForgottenConnectionDoesNotFailAPut() throws Exception {
        // The client checks only a connection that has been idle for 5 s.
        proxy.silenceOpenConnections();
        Thread.sleep(6000);
        tenure.put(name, "value");
    }
}
