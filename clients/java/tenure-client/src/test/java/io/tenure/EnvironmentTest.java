package io.tenure;

import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.support.Jvm;
import org.junit.jupiter.api.Test;

/** The files for TLS come from the environment together with the endpoints. */
class EnvironmentTest {
    @Test
    void theFilesApplyUnlessTheEndpointsArePlain() throws Exception {
        assertThat(build("127.0.0.1:1", "TENURE_CACERT")).contains("missing.pem");
        assertThat(build("127.0.0.1:1", "TENURE_CERT", "TENURE_CERT_KEY")).contains("missing.pem");
        assertThat(build("127.0.0.1:1", "TENURE_CERT")).contains("set both");
        assertThat(build("http://127.0.0.1:1", "TENURE_CACERT")).contains("built");
    }

    private static String build(String endpoints, String... variables) throws Exception {
        ProcessBuilder command = Jvm.command(EnvironmentTest.class);
        command.environment().put("TENURE_ENDPOINTS", endpoints);
        for (String name : variables) {
            command.environment().put(name, "missing.pem");
        }
        return Jvm.run(command);
    }

    public static void main(String[] arguments) {
        try {
            Tenure.builder().build().close();
            System.out.println("built");
        } catch (InvalidArgumentException e) {
            System.out.println(e.getMessage());
        }
    }
}
