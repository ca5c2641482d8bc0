package io.tenure;

import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.resultOf;
import static java.time.Duration.ofSeconds;
import static org.assertj.core.api.Assertions.assertThat;

import java.time.Duration;
import java.util.Arrays;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** Calls during and after outages. */
class OutageTest extends ServerFixture {
    @Test
    void thePausesBetweenAttemptsToConnectDoNotGrow() throws Exception {
        tenure.lock(name).acquire().close();
        proxy.down();
        CompletableFuture<HeldLock> call = tenure.lock(name).acquireAsync();
        // With the pauses of gRPC, two connections would need more than 15 minutes for these attempts.
        eventually(() -> assertThat(proxy.connectionCount()).isGreaterThan(40));
        proxy.restore();
        resultOf(call).close();
    }

    @Test
    @Tag("long")
    void lockingWorksWithin2SecondsAfterAnOutageOf30() throws Exception {
        Tenure client = client(Tenure.builder().endpoints(proxy.endpoint()));
        for (Runnable fault : Arrays.<Runnable>asList(proxy::down, proxy::silence)) {
            client.lock(name).acquire();
            fault.run();
            Thread.sleep(30_000);
            proxy.restore();
            long start = System.nanoTime();
            client.lock(name).acquire().close();
            assertThat(Duration.ofNanos(System.nanoTime() - start)).isLessThan(ofSeconds(2));
        }
    }

    @Test
    void anUnreachableClusterIsNamedAndOnlyAnEndlessWaitOutlastsIt() throws Exception {
        proxy.down();
        Tenure client = client(settings().requestTimeout(ofSeconds(1)));
        CompletableFuture<HeldLock> endless = client.lock(name).acquireAsync();
        assertFails(UnavailableException.class, proxy.endpoint().replace("http://", ""), client::ping);
        assertFails(UnavailableException.class, "check the endpoints", () -> client.put(name, "never sent"));
        assertFails(UnavailableException.class, "majority", () -> client.lock(name).tryAcquire());
        assertThat(endless).isNotDone();
        proxy.restore();
        resultOf(endless).close();
        assertThat(other.get(name)).isNull();
    }

    @Test
    void aWriteWithoutAnAnswerIsAppliedOnce() throws Exception {
        tenure.ping();
        proxy.silenceResponses();
        CompletableFuture<Long> put = tenure.putAsync(name, new byte[1]);
        eventually(() -> assertThat(other.get(name)).isNotNull());
        proxy.cut();
        proxy.restore();
        assertThat(resultOf(put)).isEqualTo(other.get(name).createRevision());
        assertThat(tenure.list(name)).extracting(KeyValue::version).containsExactly(1L);
    }

    @Test
    void aSilentConnectionIsReplaced() throws Exception {
        HeldLock held = other.lock(name).acquire();
        CompletableFuture<HeldLock> waiter = tenure.lock(name).acquireAsync();
        awaitClaims(2);
        proxy.silenceOpenConnections();
        held.close();
        resultOf(waiter).close();
    }

    @Test
    void aSilentEndpointIsLeft() throws Exception {
        proxy.silence();
        Tenure client = client(settings().endpoints(Arrays.asList(proxy.endpoint(), server.endpoint())));
        client.lock(name).acquire().close();
        assertThat(server.endpoint()).endsWith(client.ping());
        assertThat(client.metric(Metric.FAILOVERS)).isOne();
    }

    @Test
    void aRepeatedEntryKeepsItsPlace() throws Exception {
        tenure.lock(name).acquire().close();
        proxy.silenceResponses();
        CompletableFuture<HeldLock> call = tenure.lock(name).acquireAsync();
        awaitClaims(1);
        KeyValue claim = claims().get(0);
        proxy.cut();
        proxy.restore();
        try (HeldLock held = resultOf(call)) {
            assertThat(held.token()).isEqualTo(claim.createRevision());
        }
        // This is what a hung member would do with the request that got no answer.
        other.txn().put(claim.key(), "", claim.leaseId()).commit();
        awaitClaims(0);
    }

    @Test
    void aWaiterReplacesItsLostSession() throws Exception {
        HeldLock held = other.lock(name).acquire();
        CompletableFuture<HeldLock> waiter = tenure.lock(name).acquireAsync();
        awaitClaims(2);
        other.revoke("", ownLeases().get(0).id());
        awaitClaims(2);
        assertThat(waiter).isNotDone();
        held.close();
        resultOf(waiter).close();
    }

    @Test
    void aLossIsNoticedAfterACompaction() throws Exception {
        HeldLock held = tenure.lock(name).acquire();
        proxy.down();
        deleteClaims();
        server.run("compact", Long.toString(other.put(name, "later")));
        proxy.restore();
        assertThat(lossOf(held).kind()).isEqualTo(Loss.Kind.CLAIM_DELETED);
    }
}
