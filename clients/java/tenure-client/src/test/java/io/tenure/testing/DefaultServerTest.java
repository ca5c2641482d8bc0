package io.tenure.testing;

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
        Tenure.builder().build().close();
        try (TenureServer server = TenureServer.start().useAsDefault(); Tenure client = Tenure.builder().requestTimeout(TIMEOUT).build()) {
            client.put("key", "from the test");
            System.out.println(server.run("get", "key"));
        }
    }
}
