package io.tenure;

import static io.tenure.support.Waiting.TIMEOUT;
import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.resultOf;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.support.Proxy;
import io.tenure.support.Traffic;
import io.tenure.testing.TenureServer;
import java.util.Arrays;
import java.util.Collections;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Locks send their transactions on streams where these work, and as calls elsewhere. */
@Timeout(300)
class TxnStreamsTest {
    /** Only the transaction that creates a claim contains its value. */
    private static final String VALUE = "the value of a claim";

    private TenureServer server;
    private Proxy proxy;
    private Traffic traffic;

    @BeforeEach
    void start() {
        server = TenureServer.start();
        proxy = Proxy.to(server.endpoint());
        traffic = new Traffic(proxy);
    }

    @AfterEach
    void stop() {
        proxy.close();
        server.close();
    }

    @Test
    void thereMayBeMoreContendersThanStreams() throws Exception {
        try (Tenure tenure = streamingClient()) {
            AtomicInteger[] holders = new AtomicInteger[50];
            Arrays.setAll(holders, i -> new AtomicInteger());
            CompletableFuture<?>[] turns = new CompletableFuture<?>[3 * holders.length];
            Arrays.setAll(turns, i -> tenure.lock("lock" + i / 3).acquireAsync().thenCompose(held -> {
                assertThat(holders[i / 3].incrementAndGet()).isEqualTo(1);
                return tenure.pingAsync().thenRun(holders[i / 3]::decrementAndGet).thenCompose(done -> held.closeAsync());
            }));
            resultOf(CompletableFuture.allOf(turns));
            assertThat(tenure.list("lock")).isEmpty();
        }
    }

    @Test
    void messagesMayHaveEachSizeAroundTheLimitOfAStream() throws Exception {
        try (Tenure tenure = streamingClient()) {
            // The rest of the message has less than 200 bytes.
            for (int length = (16 << 10) - 200; length <= 16 << 10; length++) {
                lead(tenure, text(length));
            }
            DistributedLock lock = tenure.lock(text(17 << 10));
            HeldLock first = lock.acquire();
            CompletableFuture<HeldLock> second = lock.acquireAsync();
            eventually(() -> assertThat(tenure.list(first.name())).hasSize(2));
            first.close();
            resultOf(second).close();
        }
    }

    @Test
    void aBusyStreamStaysBelowTheBodyLimitOfNginx() throws Exception {
        try (Tenure tenure = streamingClient()) {
            for (int i = 0; i < 200; i++) {
                lead(tenure, text(15 << 10));
            }
            assertThat(traffic.streams()).extracting(String::length).allMatch(bytes -> bytes < 1 << 20);
        }
    }

    @Test
    void locksWorkIfAProxySendsTheStreamsElsewhere() throws Exception {
        // The path must keep its length.
        proxy.filterRequests((connection, data) -> data.replace("tenure.v1.Transactions/Run", "etcdserverpb.Auth/UserList"));
        try (Tenure tenure = client()) {
            for (int i = 0; i < 10; i++) {
                lead(tenure, VALUE);
            }
        }
    }

    @Test
    void aServerThatAllowsFewStreamsGetsCalls() throws Exception {
        try (TenureServer limited = TenureServer.start("--max-concurrent-streams=8")) {
            proxy.redirect(limited.endpoint());
            try (Tenure tenure = client()) {
                for (int i = 0; i < 10; i++) {
                    lead(tenure, VALUE);
                }
                assertThat(hasReusedAStream()).isFalse();
            }
        }
    }

    private Tenure client() {
        return Tenure.builder().endpoints(proxy.endpoint()).sessionTtl(ServerFixture.LONG).requestTimeout(TIMEOUT).build();
    }

    /** Returns a client that has created two claims on one stream. */
    private Tenure streamingClient() {
        Tenure tenure = client();
        eventually(() -> {
            lead(tenure, VALUE);
            assertThat(hasReusedAStream()).isTrue();
        });
        return tenure;
    }

    private boolean hasReusedAStream() {
        return traffic.streams().stream().anyMatch(data -> data.indexOf(VALUE) != data.lastIndexOf(VALUE));
    }

    private static void lead(Tenure tenure, String value) throws Exception {
        resultOf(tenure.election("group").campaignAsync(value)).close();
    }

    private static String text(int length) {
        return String.join("", Collections.nCopies(length, "x"));
    }
}
