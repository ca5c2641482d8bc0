package io.tenure.web;

import static io.tenure.support.Waiting.eventually;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.LeaseFilter;
import io.tenure.Tenure;
import io.tenure.support.Proxy;
import io.tenure.support.SharedServer;
import java.time.Duration;
import org.junit.jupiter.api.Test;

/** Closing the client waits for the touches that it has already tried to send. */
class PendingTouchesTest extends SharedServer {
    @Test
    void aBatchThatWaitsForTheClusterIsNotDropped() {
        Duration idle = Duration.ofSeconds(30);
        try (Proxy proxy = Proxy.to(server.endpoint())) {
            LeaseFilter lease;
            long restoredAt;
            try (Tenure closing = builder(server).endpoints(proxy.endpoint()).build()) {
                WebSession session = closing.webSessions("shop").create(WebToken.random(), WebContent.anonymous().withIdle(idle));
                lease = LeaseFilter.live().ids(session.leaseId());
                proxy.down();
                closing.webSessions("shop").touch(session);
                // The batch is due after a tenth of the idle timeout.
                eventually(() -> assertThat(tenure.leases(lease).get(0).remaining()).isLessThan(idle.minusSeconds(4)));
                restoredAt = System.nanoTime();
                proxy.restore();
            }
            // The server rounds to milliseconds.
            Duration unusedFor = idle.minus(tenure.leases(lease).get(0).remaining()).minusMillis(2);
            assertThat(unusedFor.toNanos()).isLessThanOrEqualTo(System.nanoTime() - restoredAt);
        }
    }
}
