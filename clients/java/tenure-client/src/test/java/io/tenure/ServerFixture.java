package io.tenure;

import static io.tenure.support.Waiting.TIMEOUT;
import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.resultOf;
import static java.time.Duration.ofMinutes;
import static java.time.Duration.ofSeconds;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.support.Proxy;
import io.tenure.testing.TenureServer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.assertj.core.api.ThrowableAssert.ThrowingCallable;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.Timeout;

/** Gives each test class a server, and each test a name of its own, a proxy and two clients. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
@Timeout(value = 5, unit = TimeUnit.MINUTES, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
abstract class ServerFixture {
    /** Nothing with this TTL expires during a test. */
    static final Duration LONG = ofMinutes(30);
    /** For tests that wait for an expiry. */
    static final Duration SHORT = ofSeconds(4);

    TenureServer server;
    Proxy proxy;
    /** For locks and keys. It is also the holder of the clients behind the proxy. */
    String name;
    /** Connects through the proxy. */
    Tenure tenure;
    /** Connects directly. */
    Tenure other;
    private final List<Tenure> clients = new ArrayList<>();

    @BeforeAll
    void startServer() {
        server = TenureServer.start();
    }

    @AfterAll
    void stopServer() {
        server.close();
    }

    @BeforeEach
    void connect(TestInfo test) {
        name = test.getDisplayName().replace("()", "");
        proxy = Proxy.to(server.endpoint());
        tenure = client(settings());
        other = client(settings().endpoints(server.endpoint()).holder("other"));
    }

    @AfterEach
    void disconnect() {
        proxy.restore();
        clients.forEach(Tenure::close);
        clients.clear();
        proxy.close();
    }

    TenureBuilder settings() {
        return Tenure.builder().endpoints(proxy.endpoint()).holder(name).sessionTtl(LONG).requestTimeout(TIMEOUT);
    }

    /** The client is closed after the test. */
    Tenure client(TenureBuilder settings) {
        Tenure client = settings.build();
        clients.add(client);
        return client;
    }

    List<KeyValue> claims() {
        return other.list(name + "/");
    }

    void awaitClaims(int count) {
        eventually(() -> assertThat(claims()).hasSize(count));
    }

    void deleteClaims() {
        other.txn().deletePrefix(name + "/").commit();
    }

    /** Returns the live leases of the clients behind the proxy. */
    List<LeaseInfo> ownLeases() {
        return other.leases(LeaseFilter.live().holder(name));
    }

    /** Waits for the loss. */
    static Loss lossOf(Held held) throws Exception {
        CompletableFuture<Loss> loss = new CompletableFuture<>();
        held.onLost(loss::complete);
        return resultOf(loss);
    }

    /** Waits for further renewals. */
    static void awaitRenewals(Tenure client, int count) {
        long goal = client.metric(Metric.RENEWALS) + count;
        eventually(() -> assertThat(client.metric(Metric.RENEWALS)).isGreaterThanOrEqualTo(goal));
    }

    static void assertFails(Class<? extends Exception> type, String text, ThrowingCallable call) {
        assertThatThrownBy(call).isInstanceOf(type).hasMessageContaining(text);
    }
}
