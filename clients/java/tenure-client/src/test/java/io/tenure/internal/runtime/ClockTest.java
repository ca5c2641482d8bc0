package io.tenure.internal.runtime;

import static io.tenure.internal.runtime.Clock.MILLISECOND;
import static io.tenure.internal.runtime.Clock.SECOND;
import static org.assertj.core.api.Assertions.assertThat;

import org.junit.jupiter.api.Test;

/** The clock for deadlines, with simulated sources, because a test cannot suspend its machine. */
class ClockTest {
    private long monotonic = -5 * SECOND;
    private long wallMillis = 1_800_000_000_000L;
    private long uptime = 100 * SECOND;
    private final Clock clock = new Clock(() -> monotonic, () -> wallMillis, () -> uptime);

    @Test
    void suspensionsCount() {
        long start = clock.read();
        assertThat(start).isPositive();
        for (long round = 1; round <= 2; round++) {
            pass(1, 60, 60);
            assertThat(clock.read() - start).isEqualTo(round * 60L * SECOND);
        }
    }

    @Test
    void stepsOfTheWallClockDoNotCount() {
        long start = clock.read();
        pass(1, 3600, 1);
        assertThat(clock.read() - start).isEqualTo(SECOND);
        pass(1, -7200, 1);
        assertThat(clock.read() - start).isEqualTo(2 * SECOND);
    }

    @Test
    void withoutAnUptimeItIsTheMonotonicClock() {
        Clock portable = new Clock(() -> monotonic, () -> wallMillis, () -> 0);
        long start = portable.read();
        pass(1, 60, 60);
        assertThat(portable.read() - start).isEqualTo(SECOND);
    }

    @Test
    void aDeadlineLeavesOnePercentAnd5Milliseconds() {
        assertThat(Clock.deadline(SECOND, 10 * SECOND)).isEqualTo(10_895 * MILLISECOND);
        assertThat(Clock.deadline(Clock.FOREVER, Clock.fromMillis(Long.MAX_VALUE))).isPositive();
    }

    private void pass(long awakeSeconds, long wallSeconds, long realSeconds) {
        monotonic += awakeSeconds * SECOND;
        wallMillis += wallSeconds * 1000;
        uptime += realSeconds * SECOND;
    }
}
