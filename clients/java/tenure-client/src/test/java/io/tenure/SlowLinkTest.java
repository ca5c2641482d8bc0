package io.tenure;

import static io.tenure.support.Waiting.nextOf;
import static org.assertj.core.api.Assertions.assertThat;

import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;

/** A large message on a slow link is transferred once. */
class SlowLinkTest extends StreamFixture {
    private static final int BYTES = 1_000_000;

    @Test
    void anEventIsNotFetchedAgain() throws Exception {
        BlockingQueue<KeyEvent> events = new LinkedBlockingQueue<>();
        tenure.watch(name, events::add);
        other.put(name, "small");
        nextOf(events);
        faults.throttle(BYTES / 8);
        other.put(name, new byte[BYTES]);
        assertThat(nextOf(events).value()).hasSize(BYTES);
        assertThat(faults.responseBytes()).isLessThan(2 * BYTES);
    }

    @Test
    void aWriteIsNotSentAgain() {
        faults.throttle(BYTES / 3);
        tenure.put(name, new byte[BYTES], LONG);
        assertThat(faults.requestBytes()).isLessThan(BYTES + BYTES / 10);
    }
}
