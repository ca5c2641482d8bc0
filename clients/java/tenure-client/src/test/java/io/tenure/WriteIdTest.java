package io.tenure;

import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.resultOf;
import static java.nio.charset.StandardCharsets.UTF_8;
import static java.time.Duration.ofSeconds;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.cache.Codec;
import io.tenure.cache.ExpiringMap;
import io.tenure.support.Auth;
import io.tenure.support.Proxy;
import io.tenure.testing.TenureServer;
import io.tenure.web.WebContent;
import io.tenure.web.WebSessions;
import io.tenure.web.WebToken;
import java.time.Duration;
import java.util.Arrays;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;

/** The writes of recipes survive a lost response, and are applied once. */
class WriteIdTest extends ServerFixture {
    private static final String MARK = "a text that only the write has";
    private static final byte[] VALUE = MARK.getBytes(UTF_8);

    @Test
    void aMapReturnsTheResultOfTheFirstAttempt() throws Exception {
        ExpiringMap<String> map = tenure.map(name + "/", Codec.text());
        assertThat(withLostResponse(() -> map.putIfAbsentAsync("key", MARK, LONG), () -> awaitClaims(1))).isTrue();
        assertThat(claims()).extracting(KeyValue::version).containsExactly(1L);
        assertThat(withLostResponse(() -> map.removeAsync("key", MARK), () -> awaitClaims(0))).isTrue();
        eventually(() -> assertThat(ownLeases()).isEmpty());
    }

    @Test
    void aWebSessionIsCreatedAndChangedOnce() throws Exception {
        WebSessions sessions = tenure.webSessions("shop");
        WebToken token = WebToken.random();
        withLostResponse(() -> sessions.createAsync(token, WebContent.of(MARK)), () -> awaitSessionOf(MARK));
        withLostResponse(() -> sessions.changeAsync(token.id(), old -> old.withUser(old.user() + "+")), () -> awaitSessionOf(MARK + "+"));
        assertThat(sessions.get(token.id()).content().user()).isEqualTo(MARK + "+");
    }

    private void awaitSessionOf(String user) {
        eventually(() -> assertThat(other.webSessions("shop").ofUser(user)).hasSize(1));
    }

    @Test
    void aRepeatedGrantDoesNotBringBackARevokedLease() throws Exception {
        LeaseSpec plain = LeaseSpec.ttl(LONG).resource(name, MARK);
        for (LeaseSpec spec : Arrays.asList(plain, plain.holderOnly("a secret of enough bytes"))) {
            withLostResponse(() -> tenure.grantDetachedAsync(spec), () -> {
                awaitClaims(1);
                other.revoke("", claims().get(0).leaseId());
            });
            assertThat(claims()).isEmpty();
        }
    }

    @Test
    void aRepeatedGrantDoesNotReturnALeaseThatHasExpired() {
        LeaseSpec spec = LeaseSpec.ttl(ofSeconds(1)).resource(name, MARK);
        assertFails(LeaseLostException.class, "lease", () -> withLostResponse(() -> tenure.grantAsync(spec), () -> {
            eventually(() -> assertThat(other.leases(LeaseFilter.ended().holder(name))).hasSize(1));
        }));
    }

    @Test
    void aGrantSurvivesAnOutageThatIsLongerThanItsTtl() throws Exception {
        AtomicBoolean isFirst = new AtomicBoolean(true);
        proxy.filterRequests((connection, data) -> {
            if (data.contains(MARK) && isFirst.getAndSet(false)) {
                proxy.down();
            }
            return data;
        });
        CompletableFuture<Lease> grant = tenure.grantAsync(LeaseSpec.ttl(SHORT).resource(name, MARK));
        eventually(() -> assertThat(isFirst).isFalse());
        other.put(name, "a timer", SHORT);
        eventually(() -> assertThat(other.get(name)).isNull());
        proxy.restore();
        assertThat(resultOf(grant).isHeld()).isTrue();
    }

    @Test
    void withoutReceiptsAWriteIsNotRepeated() {
        try (Proxy dropsHeader = Proxy.to(proxy.endpoint())) {
            dropsHeader.filterRequests((connection, data) -> data.replace("tenure-receipts", "tenure-xxxxxxxx"));
            Tenure client = client(settings().endpoints(dropsHeader.endpoint()));
            assertFails(UnknownOutcomeException.class, "read before you repeat", () -> withLostResponse(
                    () -> client.grantDetachedAsync(LeaseSpec.ttl(LONG).resource(name, MARK)), () -> awaitClaims(1)));
            awaitClaims(0);
            client.close();
        }
    }

    @Test
    void withoutReceiptsTheFirstWriteWaitsForNoResponse() throws Exception {
        try (Proxy dropsHeader = Proxy.to(server.endpoint())) {
            dropsHeader.filterRequests((connection, data) -> data.replace("tenure-receipts", "tenure-xxxxxxxx"));
            Tenure client = client(settings().endpoints(dropsHeader.endpoint()));
            client.ping();
            client.put(name, "the answer to Status has arrived by now");
            dropsHeader.silenceResponses();
            CompletableFuture<?> grant = client.grantDetachedAsync(LeaseSpec.ttl(LONG).resource(name));
            awaitClaims(1);
            dropsHeader.restore();
            resultOf(grant);
        }
    }

    @Test
    void theTimeToConnectDoesNotShortenTheFirstWrite() throws Exception {
        Duration timeout = ofSeconds(12);
        long pauseMillis = timeout.toMillis() / 2 + 200;
        proxy.silence();
        Tenure client = client(settings().requestTimeout(timeout));
        AtomicInteger attemptCount = silenceResponsesFromMark();
        CompletableFuture<Long> put = client.putAsync(name, VALUE, LONG);
        Thread.sleep(pauseMillis);
        proxy.restore();
        eventually(() -> assertThat(attemptCount).hasPositiveValue());
        Thread.sleep(pauseMillis);
        proxy.restore();
        resultOf(put);
    }

    @Test
    void aDenialIsTheOutcomeOnlyIfAllAttemptsAreDenied() {
        try (TenureServer secured = TenureServer.start()) {
            Auth.enable(secured, name);
            proxy.redirect(secured.endpoint());
            Tenure client = client(settings().login(Auth.USER, Auth.PASSWORD));
            Tenure root = client(Auth.root(secured));
            assertFails(UnknownOutcomeException.class, "denied", () -> withLostResponse(() -> client.putAsync(name, VALUE, LONG), () -> {
                eventually(() -> assertThat(root.get(name)).isNotNull());
                Auth.runAsRoot(secured, "user", "revoke-role", Auth.USER, Auth.USER);
            }));

            AtomicInteger attemptCount = silenceResponsesFromMark();
            CompletableFuture<Long> slow = client.putAsync(name, VALUE, LONG);
            eventually(() -> assertThat(attemptCount).hasValueGreaterThan(1));
            proxy.restore();
            assertFails(PermissionException.class, "denied", () -> resultOf(slow));
        }
    }

    @Test
    void aRepeatThatIsTooLargeForItsMemberHasAnUnknownOutcome() {
        try (TenureServer strict = TenureServer.start("--max-request-bytes", "2048")) {
            byte[] value = Arrays.copyOf(VALUE, 4096);
            assertFails(UnknownOutcomeException.class, "2048", () -> withLostResponse(() -> tenure.putAsync(name, value, LONG), () -> {
                eventually(() -> assertThat(other.get(name)).isNotNull());
                proxy.redirect(strict.endpoint());
            }));
        }
    }

    @Test
    void aWriteStartsAgainIfItsOnlyAttemptIsOutOfDate() {
        AtomicBoolean isFirst = new AtomicBoolean(true);
        Pattern id = Pattern.compile("[0-9]-(?=[0-9a-f]{32})");
        try (TenureServer empty = TenureServer.start()) {
            proxy.redirect(empty.endpoint());
            proxy.filterRequests(
                    (connection, data) -> id.matcher(data).find() && isFirst.getAndSet(false) ? id.matcher(data).replaceFirst("9-") : data);
            Tenure client = client(settings());
            client.put(name, "value", LONG);
            assertThat(isFirst).isFalse();
            assertThat(client.get(name).version()).isOne();
        }
    }

    /** Drops the responses from the request with the mark on, until the step has run. */
    private <T> T withLostResponse(Supplier<CompletableFuture<T>> write, Runnable step) throws Exception {
        silenceResponsesFromMark();
        CompletableFuture<T> call = write.get();
        step.run();
        proxy.cut();
        proxy.restore();
        return resultOf(call);
    }

    /** Returns the number of requests with the mark. */
    private AtomicInteger silenceResponsesFromMark() {
        AtomicInteger count = new AtomicInteger();
        proxy.filterRequests((connection, data) -> {
            if (data.contains(MARK) && count.incrementAndGet() == 1) {
                proxy.silenceResponses();
            }
            return data;
        });
        return count;
    }
}
