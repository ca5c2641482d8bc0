package io.tenure;

import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.resultOf;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import java.io.IOException;
import java.io.InputStreamReader;
import java.net.URI;
import java.util.Arrays;
import java.util.Scanner;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;

/** A request to enter that gets no response can be applied at any later time, so the session watches its key. */
class LostClaimsTest extends StreamFixture {
    private static final int WATCHES_MAX = 16;

    @Test
    void theWatchesOfASessionAreLimited() throws Exception {
        Set<String> seen = ConcurrentHashMap.newKeySet();
        Pattern lock = Pattern.compile("orders-[a-z]+-[0-9]+/");
        faults.silenceFrom(frame -> {
            Matcher found = lock.matcher(frame);
            return found.find() && seen.add(found.group());
        });
        // Watches start a moment after the release. Those of the second round would show in the third.
        for (String round : Arrays.asList("first", "second", "third")) {
            CompletableFuture<?>[] turns = new CompletableFuture<?>[WATCHES_MAX];
            Arrays.setAll(turns, i -> tenure.lock("orders-" + round + "-" + i).acquireAsync().thenCompose(HeldLock::closeAsync));
            resultOf(CompletableFuture.allOf(turns));
            eventually(() -> assertThat(watchCount()).isEqualTo(WATCHES_MAX));
        }
        assertThat(seen).hasSize(3 * WATCHES_MAX);
        eventually(() -> assertThat(other.list("orders-")).isEmpty());
    }

    private int watchCount() throws IOException {
        try (Scanner metrics = new Scanner(new InputStreamReader(URI.create(server.endpoint() + "/metrics").toURL().openStream(), UTF_8))) {
            return Integer.parseInt(metrics.findWithinHorizon("(?<=\netcd_debugging_mvcc_watcher_total )[0-9]+", 0));
        }
    }
}
