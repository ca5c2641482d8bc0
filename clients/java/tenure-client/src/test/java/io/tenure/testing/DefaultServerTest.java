package io.tenure.testing;

import static io.tenure.support.Refusals.assertInvalid;
import static io.tenure.support.Waiting.TIMEOUT;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.Tenure;
import io.tenure.support.Jvm;
import org.junit.jupiter.api.Test;

/** A test server replaces the endpoints of the environment. That affects the whole JVM, so the test starts its own. */
class DefaultServerTest {
    @Test
    void aClientWithoutEndpointsNeverReachesTheClusterOfTheEnvironment() throws Exception {
        try (TenureServer real = TenureServer.start()) {
            ProcessBuilder command = Jvm.command(DefaultServerTest.class);
            command.environment().put("TENURE_ENDPOINTS", real.endpoint());
            assertThat(Jvm.run(command)).contains("from the test");
            assertThat(real.run("get", "--prefix", "key")).doesNotContain("from the test");
        }
    }

    public static void main(String[] arguments) {
        // Programs may use this property for their own purposes.
        System.setProperty("tenure.endpoints", "not an endpoint");
        try (Tenure early = Tenure.builder().requestTimeout(TIMEOUT).build()) {
            early.ping();
            try (TenureServer server = TenureServer.start(); Tenure late = Tenure.builder().build()) {
                assertInvalid(() -> early.put("key", "from the test"), "a test server runs");
                server.run("put", "key", "for the test server");
                assertInvalid(() -> late.put("key", "from the test"), "a test server runs");
            }
        }
        try (TenureServer server = TenureServer.start().useAsDefault(); Tenure client = Tenure.builder().requestTimeout(TIMEOUT).build()) {
            client.put("key", "from the test");
            System.out.println(server.run("get", "key"));
        }
    }
}
