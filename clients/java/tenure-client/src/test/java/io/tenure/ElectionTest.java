package io.tenure;

import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.nextOf;
import static io.tenure.support.Waiting.resultOf;
import static java.time.Duration.ofMillis;
import static java.time.Duration.ofSeconds;
import static java.util.Objects.requireNonNull;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.support.Background;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import org.junit.jupiter.api.Test;

/** Campaigns, observers and the leader loop. */
class ElectionTest extends ServerFixture {
    @Test
    void observersSeeEachLeaderAndValue() throws Exception {
        BlockingQueue<String> seen = observe();
        assertThat(other.election(name).leader()).isNull();
        Leadership first = tenure.election(name).campaign("a");
        Leader leader = requireNonNull(other.election(name).leader());
        assertThat(leader).isEqualTo(new Leader("a", first.token(), leader.leaseId()));
        assertThat(leader.leaseId()).isEqualTo(claims().get(0).leaseId());
        CompletableFuture<Leadership> second = other.election(name).campaignAsync("b");
        awaitClaims(2);
        first.proclaim("a2");
        first.close();
        assertThatThrownBy(() -> first.proclaim("a3")).isInstanceOf(LockLostException.class);
        resultOf(second).close();
        eventually(() -> assertThat(seen).containsExactly("nobody", "a", "a2", "b", "nobody"));
    }

    @Test
    void anObserverContinuesAfterACompaction() throws Exception {
        BlockingQueue<String> seen = observe();
        proxy.down();
        other.election(name).campaign("a");
        server.run("compact", Long.toString(other.put(name, "later")));
        proxy.restore();
        eventually(() -> assertThat(seen).containsExactly("nobody", "a"));
    }

    private BlockingQueue<String> observe() {
        BlockingQueue<String> seen = new LinkedBlockingQueue<>();
        tenure.election(name).observe(leader -> seen.add(leader == null ? "nobody" : leader.value()));
        return seen;
    }

    @Test
    void theChosenSuccessorLeadsNext() throws Exception {
        Leadership leader = tenure.election(name).campaign("a");
        List<CompletableFuture<Leadership>> passed =
                Arrays.asList(other.election(name).campaignAsync("b"), tenure.election(name).campaignAsync("c"));
        awaitClaims(3);
        CompletableFuture<Leadership> chosen = other.election(name).campaignAsync("d");
        awaitClaims(4);
        assertFails(NotFoundException.class, "no candidate", () -> leader.chooseNext("e"));
        leader.chooseNext("d");
        leader.close();
        resultOf(chosen);
        awaitClaims(3);
        assertThat(passed).noneMatch(CompletableFuture::isDone);
    }

    @Test
    void theLoopCampaignsAgainUntilItIsInterrupted() throws Exception {
        BlockingQueue<String> steps = new LinkedBlockingQueue<>();
        Background<?> loop = lead(tenure, steps);
        assertThat(nextOf(steps)).isEqualTo("started");
        other.revoke("", claims().get(0).leaseId());
        assertThat(nextOf(steps)).isEqualTo("stopped after the loss");
        assertThat(nextOf(steps)).isEqualTo("started");
        loop.thread.interrupt();
        assertThatThrownBy(loop::join).isInstanceOf(InterruptedException.class);
        assertThat(claims()).isEmpty();
    }

    @Test
    void anInterruptEndsTheLoopWhileTheWorkStopsAfterALoss() {
        Thread caller = Thread.currentThread();
        AtomicInteger terms = new AtomicInteger();
        assertThatThrownBy(() -> tenure.election(name).lead("a", leadership -> {
            assertThat(terms.incrementAndGet()).as("terms").isOne();
            other.revoke("", claims().get(0).leaseId());
            try {
                new CountDownLatch(1).await();
            } finally {
                caller.interrupt();
            }
        })).isInstanceOf(InterruptedException.class);
        assertThat(claims()).isEmpty();
    }

    @Test
    void theLoopContinuesIfTheWorkNoticesTheLossFirst() throws Exception {
        AtomicInteger terms = new AtomicInteger();
        tenure.election(name).lead("a", leadership -> {
            if (terms.incrementAndGet() < 10) {
                CompletableFuture<Void> unused = other.revokeAsync("", claims().get(0).leaseId());
                while (leadership.isHeld()) {
                    LockSupport.parkNanos(1);
                }
                throw new InterruptedException();
            }
        });
        assertThat(terms).hasValue(10);
    }

    @Test
    void theLoopReturnsIfTheClientIsClosedDuringACallOfTheWork() throws Exception {
        for (int i = 0; i < 10; i++) {
            Tenure client = client(settings().closeTimeout(ofMillis(50)));
            client.election(name).lead("a", leadership -> {
                Background.start(() -> {
                    client.close();
                    return true;
                });
                while (true) {
                    client.get(name);
                }
            });
        }
    }

    @Test
    void theLoopStopsTheWorkAtRiskAndEndsWithTheClient() throws Exception {
        Tenure client = client(settings().sessionTtl(ofSeconds(9)));
        BlockingQueue<String> steps = new LinkedBlockingQueue<>();
        Background<Boolean> loop = lead(client, steps);
        assertThat(nextOf(steps)).isEqualTo("started");
        proxy.down();
        assertThat(nextOf(steps)).isEqualTo("stopped in time");
        proxy.restore();
        assertThat(nextOf(steps)).isEqualTo("started");
        client.close();
        assertThat(loop.join()).as("the interrupt flag").isFalse();
    }

    private Background<Boolean> lead(Tenure client, BlockingQueue<String> steps) {
        return Background.start(() -> {
            client.election(name).lead("a", leadership -> {
                steps.add("started");
                try {
                    new CountDownLatch(1).await();
                } finally {
                    steps.add(leadership.isHeld() ? "stopped in time" : "stopped after the loss");
                }
            });
            return Thread.interrupted();
        });
    }

    @Test
    void theLoopEndsWhenTheWorkReturnsResignsOrThrows() throws Exception {
        Lease lease = tenure.grant(LeaseSpec.ttl(LONG));
        Election election = lease.election(name);
        election.lead("a", Leadership::check);
        election.lead("a", Leadership::close);
        HeldLock unrelated = other.lock(name + 2).acquire();
        unrelated.close();
        assertFails(LockLostException.class, name + 2, () -> election.lead("a", leadership -> unrelated.check()));
        assertThat(claims()).isEmpty();
        assertThatThrownBy(() -> election.lead("a", leadership -> lease.close())).isInstanceOf(LeaseLostException.class);
    }
}
