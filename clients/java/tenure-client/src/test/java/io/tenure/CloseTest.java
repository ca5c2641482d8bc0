package io.tenure;

import static io.tenure.support.Waiting.nextOf;
import static io.tenure.support.Waiting.resultOf;
import static java.time.Duration.ofMillis;
import static java.time.Duration.ofSeconds;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/** Closing a client. */
class CloseTest extends ServerFixture {
    @Test
    void closingRevokesTheSessionsAndEndsAllCalls() throws Exception {
        other.lock(name).acquire();
        Lease lease = tenure.grant(LeaseSpec.ttl(LONG));
        long detached = tenure.grantDetached(LeaseSpec.ttl(LONG)).id();
        Watch watch = tenure.watch(name, event -> {});
        CompletableFuture<Loss> loss = new CompletableFuture<>();
        lease.onLost(loss::complete);
        CompletableFuture<HeldLock> waiter = tenure.lock(name).acquireAsync();
        awaitClaims(2);

        Thread.currentThread().interrupt();
        tenure.close();
        assertThat(Thread.interrupted()).isTrue();
        assertThat(ownLeases()).extracting(LeaseInfo::id).containsExactly(detached);
        assertThat(resultOf(loss).kind()).isEqualTo(Loss.Kind.CLIENT_CLOSED);
        resultOf(watch.ended());
        assertThatThrownBy(() -> resultOf(waiter)).isInstanceOf(ClosedException.class);
        assertFails(ClosedException.class, "build a new one", () -> tenure.get(name));
        lease.close();
    }

    @Test
    void aCallbackThatIsAddedAfterwardsLearnsOfTheLoss() throws Exception {
        Tenure client = client(settings().closeTimeout(ofMillis(50)));
        HeldLock held = client.lock(name).acquire();
        client.close();
        assertThat(lossOf(held).kind()).isEqualTo(Loss.Kind.CLIENT_CLOSED);
        assertThatThrownBy(held::close).isInstanceOf(LockLostException.class);
    }

    @Test
    void theRevocationDoesNotWaitBehindOtherCalls() throws Exception {
        tenure.grant(LeaseSpec.ttl(LONG).key(name + "/key", ""));
        proxy.delay(ofMillis(200));
        // These would take longer than the request timeout.
        List<CompletableFuture<?>> backlog = new ArrayList<>();
        IntStream.range(0, 12_000).forEach(i -> backlog.add(tenure.getAsync(name)));
        tenure.close();
        assertThat(claims()).isEmpty();
        assertThatThrownBy(() -> resultOf(backlog.get(backlog.size() - 1))).isInstanceOf(ClosedException.class);
    }

    @Test
    void aCallbackMayCloseTheClient() throws Exception {
        BlockingQueue<Loss> closed = new LinkedBlockingQueue<>();
        tenure.lock(name).acquire().onLost(loss -> {
            tenure.close();
            closed.add(loss);
        });
        deleteClaims();
        nextOf(closed);
        assertThat(ownLeases()).isEmpty();
    }

    @Test
    void closingEndsWithoutACluster() throws Exception {
        Tenure client = client(settings().requestTimeout(ofSeconds(1)).closeTimeout(ofMillis(50)));
        HeldLock held = client.lock(name).acquire();
        proxy.silence();
        client.close();
        assertThat(held.isHeld()).isFalse();
    }
}
