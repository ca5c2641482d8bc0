package io.tenure.web;

import static io.tenure.support.Refusals.assertInvalid;
import static io.tenure.support.Waiting.TIMEOUT;
import static java.util.Collections.singletonMap;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.awaitility.Awaitility.await;

import io.tenure.LeaseFilter;
import io.tenure.LeaseInfo;
import io.tenure.LeaseSpec;
import io.tenure.PermissionException;
import io.tenure.Tenure;
import io.tenure.TenureException;
import io.tenure.UnavailableException;
import io.tenure.support.SharedServer;
import io.tenure.testing.TenureServer;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Predicate;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;

/** Web sessions on a real server, and their format as the program {@code tenure} sees it. */
class WebSessionsTest extends SharedServer {
    private WebSessions sessions;

    @BeforeAll
    void openSessions() {
        sessions = tenure.webSessions("shop");
    }

    private WebSession create(String user) {
        return sessions.create(WebToken.random(), WebContent.of(user));
    }

    private LeaseInfo leaseOf(WebSession session) {
        return tenure.leases(LeaseFilter.live().ids(session.leaseId())).get(0);
    }

    @Test
    void aTokenHasOneSpellingAndPrintsOnlyItsHash() {
        WebToken token = WebToken.tryParse("-_v7-_v7-_v7-_v7-_v7-w");
        assertThat(token.id()).hasToString("f2f449a24c06bb05434dc8ce7aa42422");
        assertThat(token.toString()).doesNotContain(token.secret());
        assertThat(WebToken.candidates(Arrays.asList("-_v7-_v7-_v7-_v7-_v7-x", token.secret() + "==", "", null))).isEmpty();
    }

    @Test
    void theProgramSharesSessionsButItsIdsAreNoCookies() {
        String cookie = server.run("session", "create", "--namespace=shop", "a/b%", "--idle", "1h").trim();
        WebSession session = sessions.resume(Collections.singletonList(cookie));
        assertThat(session.content()).isEqualTo(WebContent.of("a/b%").withIdle(Duration.ofHours(1)));
        WebSession own = sessions.create(WebToken.random(), WebContent.of("a/b%").with("cart", Arrays.asList("茶", 2)));
        assertThat(server.run("session", "ls", "--namespace=shop", "a/b%"))
                .contains(session.id().toString(), own.id().toString(), "{\"cart\":[\"茶\",2]}");
        assertThat(sessions.ofUser("a/b%")).hasSize(2);
        assertThat(sessions.ofUser("a")).isEmpty();
        assertThat(sessions.resume(Collections.singletonList(own.id().toString()))).isNull();
    }

    @Test
    void zeroKeepsItsSign() {
        WebToken token = WebToken.random();
        WebSession session = sessions.create(token, WebContent.anonymous().with("n", Arrays.asList(-0.0, -0.0f, 0.0, 0)));
        assertThat(tenure.get("/web-sessions/shop/sessions/" + session.id()).text()).contains("[-0.0,-0.0,0.0,0]");
        assertThat(sessions.resume(Collections.singletonList(token.secret())).content()).isEqualTo(session.content());
    }

    @Test
    void onlyTheFirstFourTokensCount() {
        WebToken token = WebToken.random();
        sessions.create(token, WebContent.anonymous());
        String ended = WebToken.random().secret();
        assertThat(sessions.resume(Arrays.asList("junk", ended, ended, ended, token.secret())).id()).isEqualTo(token.id());
        assertThat(sessions.resume(Arrays.asList(ended, ended, ended, ended, token.secret()))).isNull();
    }

    @Test
    void aMergeKeepsWhatOtherLanguagesHaveWritten() {
        WebSession session = create("");
        String key = "/web-sessions/shop/sessions/" + session.id();
        String json = "{'user':'','idle_ms':1800000,'data':{'n':[18446744073709551615,1.0],'z':null,'m':{'a':1,'b':2}},'tower':{'x':[1]}}";
        tenure.grantDetached(LeaseSpec.ttl(Duration.ofHours(1)).key(key, json.replace('\'', '"')));
        sessions.change(session.id(), content -> content.merge(singletonMap("m", singletonMap("a", null))));
        assertThat(tenure.get(key).text()).isEqualTo(json.replace("'a':1,", "").replace('\'', '"'));
    }

    @Test
    void concurrentChangesLoseNothing() {
        WebSessionId id = create("").id();
        List<CompletableFuture<WebSession>> changes = new ArrayList<>();
        for (int i = 0; i < 10; i++) {
            changes.add(sessions.changeAsync(id, content -> content.with("n", (Long) content.data().getOrDefault("n", 0L) + 1)));
        }
        changes.forEach(CompletableFuture::join);
        assertThat(sessions.get(id).content().data()).containsEntry("n", 10L);
    }

    @Test
    void anEndedSessionStaysEnded() {
        WebToken token = WebToken.random();
        WebSession session = sessions.create(token, WebContent.of("ended"));
        assertThatThrownBy(() -> sessions.change(token.id(), content -> content.with("ended", sessions.end(token.id()))))
                .isInstanceOf(WebSessionEndedException.class);
        assertThatThrownBy(() -> sessions.rotate(token.id(), WebToken.random())).isInstanceOf(WebSessionEndedException.class);
        assertInvalid(() -> sessions.create(token, session.content()), "WebToken.random()");
        assertInvalid(() -> sessions.create(WebToken.tryParse(token.secret()), session.content()), "WebToken.random()");
        sessions.touch(session);
        assertThat(sessions.end(token.id())).isFalse();
        assertThat(tenure.list("/web-sessions/shop/sessions-by-user/ended/")).isEmpty();
    }

    @Test
    void theIndexFollowsTheTokenAndTheUser() {
        WebSession old = create("before");
        WebSession rotated = sessions.rotate(old.id(), WebToken.random());
        assertThat(sessions.get(old.id())).isNull();
        sessions.change(rotated.id(), content -> content.withUser("after"));
        assertThat(tenure.list("/web-sessions/shop/sessions-by-user/before/")).isEmpty();
        assertThat(sessions.ofUser("after")).extracting(WebSession::id).containsExactly(rotated.id());
    }

    @Test
    void signingInKeepsTheDataUnlessItBelongsToAnotherUser() {
        WebSession guest = sessions.create(WebToken.random(), WebContent.anonymous().with("cart", "tea"));
        WebSession alice = sessions.signIn(guest.id(), WebToken.random(), WebContent.of("alice"));
        assertThat(sessions.get(alice.id()).content().data()).containsEntry("cart", "tea");
        assertThat(sessions.get(guest.id())).isNull();
        assertThat(sessions.signIn(alice.id(), WebToken.random(), WebContent.of("bob")).content().data()).isEmpty();
    }

    @Test
    void allSessionsOfAUserEnd() {
        for (int i = 0; i < 35; i++) {
            create("many");
        }
        WebSession other = create("many/other");
        assertThat(sessions.ofUser("many")).hasSize(35);
        assertThat(sessions.endAll("many")).isEqualTo(35);
        assertThat(sessions.ofUser("many")).isEmpty();
        assertThat(sessions.get(other.id())).isNotNull();
    }

    @Test
    void otherIdleTimeoutsKeepTheLifetimeAndALoginRestartsIt() {
        WebSessionId id = tenure.webSessions("shop", Duration.ofHours(1)).create(WebToken.random(), WebContent.anonymous()).id();
        assertThat(leaseOf(sessions.change(id, content -> content.withIdle(Duration.ofMinutes(10)))).remaining())
                .isLessThanOrEqualTo(Duration.ofMinutes(10));
        assertThat(leaseOf(sessions.change(id, content -> content.withIdle(Duration.ofDays(1)))).remaining())
                .isBetween(Duration.ofMinutes(31), Duration.ofHours(1));
        assertThat(leaseOf(tenure.webSessions("shop", Duration.ofHours(3)).change(id, content -> content.withUser("late"))).remaining())
                .isBetween(Duration.ofHours(2), Duration.ofHours(3));
    }

    @Test
    void sessionsEndWhenTheyAreIdleOrTooOld() {
        WebSession idle = sessions.create(WebToken.random(), WebContent.anonymous().withIdle(Duration.ofSeconds(1)));
        WebToken busy = WebToken.random();
        tenure.webSessions("shop", Duration.ofSeconds(1)).create(busy, WebContent.anonymous());
        await().atMost(TIMEOUT).until(() -> sessions.resume(Collections.singletonList(busy.secret())) == null);
        await().atMost(TIMEOUT).until(() -> sessions.get(idle.id()) == null);
    }

    @Test
    void collectedTouchesAreSentLaterOrWhenTheClientCloses() {
        WebSession timed = sessions.create(WebToken.random(), WebContent.anonymous().withIdle(Duration.ofSeconds(40)));
        WebSession closed;
        long touchedAt;
        try (Tenure other = builder(server).build()) {
            closed = other.webSessions("shop").create(WebToken.random(), WebContent.anonymous());
            await().atMost(TIMEOUT).until(() -> unusedFor(closed).getSeconds() >= 1);
            touchedAt = System.nanoTime();
            sessions.touch(timed);
            other.webSessions("shop").touch(closed);
        }
        // The server rounds to milliseconds.
        Predicate<WebSession> isRenewed = session -> unusedFor(session).minusMillis(2).toNanos() <= System.nanoTime() - touchedAt;
        assertThat(closed).matches(isRenewed);
        await().atMost(TIMEOUT).until(() -> timed, isRenewed);
    }

    private Duration unusedFor(WebSession session) {
        return session.content().idle().minus(leaseOf(session).remaining());
    }

    @Test
    void theProgramReadsSessionsAtTheLimits() {
        Object nested = 1;
        for (int level = 3; level <= 127; level++) {
            nested = Collections.singletonList(nested);
        }
        WebContent deep = WebContent.of("limits").with("deep", nested).with("text", "");
        assertInvalid(() -> deep.with("deeper", deep.data()), "127 levels");
        WebSessionId id = sessions.create(WebToken.random(), deep).id();
        String text = String.join("", Collections.nCopies(65_536 - tenure.get("/web-sessions/shop/sessions/" + id).value().length, "x"));
        sessions.change(id, content -> content.with("text", text));
        assertInvalid(() -> sessions.change(id, content -> content.with("text", text + "x")), "the limit is 65536");
        assertThat(server.run("session", "ls", "--namespace=shop", "limits")).contains(id.toString());
    }

    @Test
    void badArgumentsAreRefused() {
        WebContent content = WebContent.anonymous();
        assertInvalid(() -> content.withIdle(Duration.ofMillis(999)), "1 s");
        assertInvalid(() -> tenure.webSessions("shop", Duration.ZERO), "lifetime");
        assertInvalid(() -> content.withUser(String.join("", Collections.nCopies(129, "é"))), "256 bytes");
        assertInvalid(() -> content.with("x", Double.NaN), "finite");
        assertInvalid(() -> content.with("x", "\ud800"), "Unicode");
        assertInvalid(() -> content.with("x", Instant.EPOCH), "java.time.Instant");
        assertInvalid(() -> content.with("x", singletonMap(1, 2)), "strings");
        assertInvalid(() -> content.with("x", Collections.nCopies(Integer.MAX_VALUE, 1)), "limit");
        assertInvalid(() -> WebSessionId.parse("x"), "32 hex digits");
        assertInvalid(() -> sessions.endAll(""), "empty");
        assertInvalid(() -> sessions.signIn(null, WebToken.random(), content), "no user");
        assertInvalid(() -> sessions.change(create("").id(), old -> null), "null");
    }

    @Test
    void aDamagedSessionCountsAsMissingForItsVisitorAndCanBeEnded() {
        WebToken token = WebToken.random();
        WebSessionId id = token.id();
        tenure.grantDetached(LeaseSpec.ttl(Duration.ofHours(1)).key("/web-sessions/shop/sessions/" + id, "{"));
        assertThatThrownBy(() -> sessions.get(id)).isExactlyInstanceOf(TenureException.class).hasMessageContaining("not a web session");
        assertThat(sessions.resume(Collections.singletonList(token.secret()))).isNull();
        assertThat(sessions.end(id)).isTrue();
    }

    @Test
    void theRoleForSessionsIsEnoughAndFailuresAreNoLogouts() {
        try (TenureServer secured = TenureServer.start()) {
            secured.run("role", "allow", "web", "--session-namespace", "shop");
            secured.run("user", "add", "web:password", "--role", "web");
            secured.run("user", "add", "other:password");
            secured.run("user", "add", "root:password");
            secured.run("auth", "enable");
            WebToken token = WebToken.random();
            try (Tenure web = builder(secured).login("web", "password").build();
                    Tenure other = builder(secured).login("other", "password").build()) {
                WebSessions store = web.webSessions("shop", Duration.ofHours(1));
                store.rotate(store.create(WebToken.random(), WebContent.of("alice")).id(), token);
                store.change(token.id(), content -> content.withIdle(Duration.ofMinutes(10)));
                store.change(token.id(), content -> content.withIdle(Duration.ofMinutes(20)));
                assertThatThrownBy(() -> other.webSessions("shop").get(token.id())).isInstanceOf(PermissionException.class);
                assertThat(store.endAll("alice")).isEqualTo(1);
            }
            secured.pause();
            try (Tenure hasty = builder(secured).requestTimeout(Duration.ofMillis(200)).build()) {
                assertThatThrownBy(() -> hasty.webSessions("shop").get(token.id())).isInstanceOf(UnavailableException.class);
            }
        }
    }
}
