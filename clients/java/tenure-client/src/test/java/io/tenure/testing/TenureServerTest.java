package io.tenure.testing;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.Tenure;
import io.tenure.UnavailableException;
import org.junit.jupiter.api.Test;

/** The server for the tests of programs. */
class TenureServerTest {
    @Test
    void itCanHangAndRunCommands() throws Exception {
        try (TenureServer server = TenureServer.start(); Tenure client = server.client()) {
            server.run("put", "key", "value");
            assertThatThrownBy(() -> server.run("lock", "break", "missing")).hasMessageContaining("has exited with");
            server.pause();
            assertThatThrownBy(client::ping).isInstanceOf(UnavailableException.class);
            server.resume();
            client.lock("lock").acquire().close();
            assertThat(server.run("get", "key")).contains("value");
        }
    }

    @Test
    void aWrongFlagIsReported() {
        assertThatThrownBy(() -> TenureServer.start("--no-such-flag")).hasMessageContainingAll("did not start", "no-such-flag");
    }
}
