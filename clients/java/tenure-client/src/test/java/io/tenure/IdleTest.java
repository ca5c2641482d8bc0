package io.tenure;

import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.resultOf;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.services.Service;
import io.tenure.support.Proxy;
import io.tenure.support.Traffic;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

/** What a client sends while the program makes no calls. */
class IdleTest extends ServerFixture {
    @Test
    void aClientThatWaitsAndWatchesSendsNothingWhileHeartbeatsArrive() throws Exception {
        try (Proxy recorded = Proxy.to(server.endpoint())) {
            Traffic traffic = new Traffic(recorded);
            AtomicInteger responseCount = countResponses(recorded);
            try (Tenure client = settings().endpoints(recorded.endpoint()).build()) {
                HeldLock held = other.lock(name).acquire();
                CompletableFuture<HeldLock> waiter = client.lock(name).acquireAsync();
                awaitClaims(2);
                client.watch(name, event -> {});

                eventually(() -> {
                    List<String> before = traffic.streams();
                    // Three heartbeats on each of two streams take longer than any poll pauses.
                    int goal = responseCount.get() + 7;
                    eventually(() -> assertThat(responseCount.get()).isGreaterThanOrEqualTo(goal));
                    assertThat(traffic.streams()).isEqualTo(before);
                });
                held.close();
                resultOf(waiter).close();
            }
        }
    }

    @Test
    void registrationsListsAndSetsMakeNoCallsWhileHeartbeatsArrive() throws Exception {
        other.config("idle").put("port", 1);
        try (Proxy recorded = Proxy.to(server.endpoint())) {
            Traffic traffic = new Traffic(recorded);
            AtomicInteger responseCount = countResponses(recorded);
            try (Tenure client = settings().endpoints(recorded.endpoint()).build()) {
                client.services().register(Service.of("idle", "127.0.0.1").port(80));
                client.services().follow("idle");
                client.config("idle").follow();

                eventually(() -> {
                    int before = traffic.streams().size();
                    // Heartbeats on three streams and renewals take over 5 s for these responses, which is the pause of a poll.
                    int goal = responseCount.get() + 12;
                    eventually(() -> assertThat(responseCount.get()).isGreaterThanOrEqualTo(goal));
                    assertThat(traffic.streams()).hasSize(before);
                });
            }
        }
    }

    private static AtomicInteger countResponses(Proxy proxy) {
        AtomicInteger count = new AtomicInteger();
        proxy.filterResponses((connection, data) -> {
            count.incrementAndGet();
            return data;
        });
        return count;
    }
}
