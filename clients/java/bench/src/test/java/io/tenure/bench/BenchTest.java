package io.tenure.bench;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.awaitility.Awaitility.await;

import io.tenure.bench.Client.Mutex;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.locks.ReentrantLock;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** Checks what the benchmark counts and reports. It needs no servers. */
class BenchTest {
    private static final Duration TIME = Duration.ofMillis(50);

    private final ExecutorService threads = Executors.newCachedThreadPool();

    @AfterEach
    void endThreads() {
        threads.shutdown();
    }

    @Test
    void aLockThatExcludesNobodyFailsTheRound() {
        List<Mutex> broken = Collections.nCopies(16, new Mutex(() -> {}, () -> {}));
        await().atMost(Duration.ofMinutes(1)).untilAsserted(
                () -> assertThatThrownBy(() -> new Round(broken, TIME).run(threads)).hasMessageContaining("two threads"));
    }

    @Test
    void anAcquisitionByTheLastHolderIsNoHandover() throws Exception {
        assertThat(new Round(List.of(Mutex.of(new ReentrantLock())), TIME).run(threads).handovers()).isZero();
    }

    @Test
    void theTableHasMediansAndRatios() {
        Table table = new Table(new Options(List.of("--systems=curator,tenure")).libraries);
        List.of(9000, 1, 3000).forEach(sample -> table.add("rate", Table.WHOLE, Library.TENURE, sample));
        List.of(1000, 2000).forEach(sample -> table.add("rate", Table.WHOLE, Library.CURATOR, sample));
        assertThat(table.markdown()).endsWith("| rate | 3,000 | 1,500 | 2.00 |\n");
    }

    @Test
    void wrongOptionsAreRefused() {
        assertThatThrownBy(() -> new Options(List.of("--rounds", "0"))).hasMessageContaining("from 1 to 9999");
        assertThatThrownBy(() -> new Options(List.of("--systems"))).hasMessageContaining("tenure,curator,redisson,redisson-fair");
        assertThatThrownBy(() -> new Options(List.of("--fast"))).hasMessageContaining("unknown option --fast");
        assertThatThrownBy(() -> new Options(List.of("caches", "--hold=1"))).hasMessageContaining("only to locks");
    }
}
