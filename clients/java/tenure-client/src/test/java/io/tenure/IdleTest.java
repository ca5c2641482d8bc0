package io.tenure;

import static io.tenure.support.Waiting.eventually;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.support.Proxy;
import io.tenure.support.Traffic;
import java.util.List;
import org.junit.jupiter.api.Test;

/** What a client sends while the program makes no calls. */
class IdleTest extends ServerFixture {
    @Test
    void aHolderProbesItsMemberOnlyWhileItWaitsForAWatch() throws Exception {
        try (Proxy recorded = Proxy.to(server.endpoint())) {
            Traffic traffic = new Traffic(recorded);
            try (Tenure client = settings().endpoints(recorded.endpoint()).sessionTtl(LONG).build();
                    HeldLock held = client.lock(name).acquire()) {
                // The stream of the lock's watch asks for its progress every few seconds. Each probe would be a further stream.
                List<String> before = streamsAfter(4, traffic);
                assertThat(streamsAfter(2, traffic)).hasSameSizeAs(before);
                assertThat(held.isHeld()).isTrue();

                client.watch(name, event -> {});
                eventually(() -> assertThat(traffic.streams()).hasSizeGreaterThan(before.size() + 2));
            }
        }
    }

    private static List<String> streamsAfter(int requestCount, Traffic traffic) {
        for (int i = 0; i < requestCount; i++) {
            int length = String.join("", traffic.streams()).length();
            eventually(() -> assertThat(String.join("", traffic.streams()).length()).isGreaterThan(length));
        }
        return traffic.streams();
    }
}
