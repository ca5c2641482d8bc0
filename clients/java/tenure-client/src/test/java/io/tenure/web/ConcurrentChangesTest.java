package io.tenure.web;

import static io.tenure.support.Waiting.resultOf;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.Tenure;
import io.tenure.UnavailableException;
import io.tenure.support.Proxy;
import io.tenure.support.SharedServer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** Concurrent changes of one web session are cheap, and do not hold up each other. */
class ConcurrentChangesTest extends SharedServer {
    private WebSessions sessions;
    private WebSessionId id;

    @BeforeEach
    void createSession() {
        sessions = tenure.webSessions("shop");
        id = sessions.create(WebToken.random(), WebContent.anonymous().with("n", 0)).id();
    }

    private static WebContent increment(WebContent content) {
        return content.with("n", (Long) content.data().get("n") + 1);
    }

    @Test
    void manyChangesOfTwoClientsShareTheirWrites() throws Exception {
        List<CompletableFuture<WebSession>> changes = new ArrayList<>();
        for (int i = 0; i < 600; i++) {
            changes.add((i % 2 == 0 ? tenure : other).webSessions("shop").changeAsync(id, ConcurrentChangesTest::increment));
        }
        Set<Object> counts = new HashSet<>();
        for (CompletableFuture<WebSession> change : changes) {
            counts.add(resultOf(change).content().data().get("n"));
        }
        assertThat(counts).hasSize(600);
        assertThat(sessions.get(id).content().data()).containsEntry("n", 600L);
        assertThat(tenure.get("/web-sessions/shop/sessions/" + id).version()).isLessThan(600);
    }

    @Test
    void aFunctionCanChangeTheSameSession() {
        AtomicBoolean isFirstRun = new AtomicBoolean(true);
        WebSession changed = sessions.change(id, content -> {
            if (isFirstRun.getAndSet(false)) {
                sessions.change(id, ConcurrentChangesTest::increment);
            }
            return increment(content);
        });
        assertThat(changed.content().data()).containsEntry("n", 2L);
    }

    @Test
    void changesThatFailHangOrAreCancelledDoNotAffectOthers() throws Exception {
        CompletableFuture<Void> released = new CompletableFuture<>();
        CompletableFuture<WebSession> hanging = sessions.changeAsync(id, content -> {
            released.join();
            return increment(content);
        });
        CompletableFuture<WebSession> failing = sessions.changeAsync(id, content -> {
            throw new IllegalStateException("sold out");
        });
        sessions.changeAsync(id, content -> content).cancel(true);
        assertThat(sessions.change(id, ConcurrentChangesTest::increment).content().data()).containsEntry("n", 1L);
        assertThatThrownBy(() -> resultOf(failing)).hasMessage("sold out");
        released.complete(null);
        assertThat(resultOf(hanging).content().data()).containsEntry("n", 2L);
    }

    @Test
    void waitingChangesFailTogetherInAnOutage() {
        try (Proxy proxy = Proxy.to(server.endpoint());
                Tenure cutOff = Tenure.builder().endpoints(proxy.endpoint()).requestTimeout(Duration.ofMillis(300)).build()) {
            proxy.silence();
            List<CompletableFuture<WebSession>> changes = new ArrayList<>();
            for (int i = 0; i < 1000; i++) {
                changes.add(cutOff.webSessions("shop").changeAsync(id, ConcurrentChangesTest::increment));
            }
            assertThatThrownBy(() -> resultOf(changes.get(999))).isInstanceOf(UnavailableException.class);
        }
    }
}
