package io.tenure.web;

import static io.tenure.support.Waiting.eventually;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.Tenure;
import io.tenure.internal.web.SessionListener;
import io.tenure.internal.web.WebStore;
import io.tenure.support.Proxy;
import io.tenure.support.SharedServer;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;

/** The watch behind Spring's session events, when its client is disconnected. */
class SessionFeedTest extends SharedServer {
    private static final class Recorder implements SessionListener {
        final List<String> calls = new CopyOnWriteArrayList<>();

        @Override
        public void created(WebSession session) {
            calls.add("created " + session.content().user());
        }

        @Override
        public void rotated(WebSessionId oldId, WebSession session) {
            calls.add("rotated " + session.content().user());
        }

        @Override
        public void deleted(WebSession session) {
            calls.add("deleted " + session.content().user());
        }

        @Override
        public void expired(WebSession session) {
            calls.add("expired " + session.content().user());
        }
    }

    @Test
    void itCatchesUpInOrderAfterAnOutage() {
        Recorder recorder = new Recorder();
        WebSessions store = tenure.webSessions("feed");
        try (Proxy proxy = Proxy.to(server.endpoint()); Tenure watching = builder(server).endpoints(proxy.endpoint()).build()) {
            ((WebStore) watching.webSessions("feed")).watchAsync(recorder).join();
            WebSessionId ann = store.create(WebToken.random(), WebContent.of("ann")).id();
            eventually(() -> assertThat(recorder.calls).hasSize(1));

            proxy.down();
            store.end(store.rotate(ann, WebToken.random()).id());
            WebSessionId bob = store.create(WebToken.random(), WebContent.of("bob").withIdle(Duration.ofSeconds(1))).id();
            eventually(() -> assertThat(store.get(bob)).isNull());
            proxy.restore();
            eventually(() -> assertThat(recorder.calls).hasSize(5));

            store.create(WebToken.random(), WebContent.of("eve").withIdle(Duration.ofSeconds(1)));
            eventually(() -> assertThat(recorder.calls).containsExactly(
                    "created ann", "rotated ann", "deleted ann", "created bob", "deleted bob", "created eve", "expired eve"));
        }
    }
}
