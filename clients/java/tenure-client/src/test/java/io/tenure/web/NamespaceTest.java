package io.tenure.web;

import static io.tenure.support.Refusals.assertInvalid;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.KeyValue;
import io.tenure.support.SharedServer;
import java.time.Duration;
import java.util.Collections;
import org.junit.jupiter.api.Test;

/** Applications with different namespaces cannot use each other's web sessions. */
class NamespaceTest extends SharedServer {
    @Test
    void aSessionExistsOnlyInItsNamespace() {
        WebToken token = WebToken.random();
        WebSession session = tenure.webSessions("wiki").create(token, WebContent.of("admin"));
        WebSessionId id = session.id();
        for (WebSessions foreign : new WebSessions[] {tenure.webSessions("wiki2"), tenure.webSessions("wik")}) {
            assertThat(foreign.resume(Collections.singletonList(token.secret()))).isNull();
            assertThat(foreign.ofUser("admin")).isEmpty();
            assertThatThrownBy(() -> foreign.change(id, old -> old)).isInstanceOf(WebSessionEndedException.class);
            assertThatThrownBy(() -> foreign.rotate(id, WebToken.random())).isInstanceOf(WebSessionEndedException.class);
            assertInvalid(() -> foreign.touch(session), "another namespace");
            assertThat(foreign.end(id)).isFalse();
            assertThat(foreign.endAll("admin")).isZero();
        }
        other.webSessions("wiki", Duration.ofHours(1)).touch(session);
        assertThat(tenure.list("/web-sessions/")).extracting(KeyValue::key)
                .containsExactly("/web-sessions/wiki/sessions-by-user/admin/" + id, "/web-sessions/wiki/sessions/" + id);
    }

    @Test
    void badNamesAreRefused() {
        String longest = String.join("", Collections.nCopies(16, "a._-"));
        assertThat(tenure.webSessions(longest).ofUser("admin")).isEmpty();
        for (String name : new String[] {null, "", "a/b", ".a", "é", "a\n", longest + "a"}) {
            assertInvalid(() -> tenure.webSessions(name), "namespace");
        }
    }
}
