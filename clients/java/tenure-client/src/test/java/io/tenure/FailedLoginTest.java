package io.tenure;

import static io.tenure.support.Waiting.resultOf;

import io.tenure.support.Auth;
import io.tenure.support.Logs;
import io.tenure.testing.TenureServer;
import io.tenure.web.WebContent;
import io.tenure.web.WebSessionId;
import io.tenure.web.WebToken;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** Some calls go on without a key that the user may not use. A failed login has the same exception, but must end these calls. */
class FailedLoginTest extends ServerFixture {
    private static final String NO_LOGIN = "needs a login";

    /** Each test enables authentication. */
    @AfterEach
    void replaceServer() {
        disconnect();
        stopServer();
        server = TenureServer.start();
    }

    @Test
    void aLogoutFailsIfItCannotWaitForCaches() {
        WebSessionId id = tenure.webSessions("shop").create(WebToken.random(), WebContent.of("alice")).id();
        // The key of the write that changes nothing, with its tag and its length.
        requireLoginAt("\n\034/web-sessions/shop/sessions/");
        assertFails(PermissionException.class, NO_LOGIN, () -> tenure.webSessions("shop").end(id));
    }

    @Test
    void aWaiterFailsIfItCannotLookForASuccessor() throws Exception {
        Leadership leader = other.election(name).campaign("leader");
        CompletableFuture<Leadership> waiter = tenure.election(name).campaignAsync("waiter");
        awaitClaims(2);
        CompletableFuture<?> unusedSuccessor = other.election(name).campaignAsync("successor");
        awaitClaims(3);
        requireLoginAt(name + "\0next");
        CompletableFuture<?> unusedChoice = leader.chooseNextAsync("successor");
        assertFails(PermissionException.class, NO_LOGIN, () -> resultOf(waiter));
    }

    @Test
    void releasesStayInOneBatch() {
        for (int i = 0; i < 13; i++) {
            tenure.grant(LeaseSpec.ttl(LONG));
        }
        Auth.enable(server);
        try (Logs logs = Logs.capture()) {
            tenure.close();
            logs.await("could not revoke 13 leases", NO_LOGIN);
        }
    }

    /** Enables authentication just before the request with this text. Later requests are held back, so that only this one is refused. */
    private void requireLoginAt(String text) {
        AtomicBoolean isEnabled = new AtomicBoolean();
        proxy.filterRequests((connection, data) -> {
            // All connections wait. Otherwise, the client would replace the one that does.
            synchronized (isEnabled) {
                if (data.contains(text) && !isEnabled.getAndSet(true)) {
                    Auth.enable(server);
                    proxy.silenceRequests();
                }
            }
            return data;
        });
    }
}
