package io.tenure;

import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.support.Jvm;
import java.time.Duration;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledOnJre;
import org.junit.jupiter.api.condition.JRE;

/** On the module path or after jlink, a program has only some of the JDK's modules. */
@DisabledOnJre(JRE.JAVA_8)
class ModulesTest extends ServerFixture {
    @Test
    void theDocumentedModulesAreEnough() throws Exception {
        assertThat(pingWith("java.logging,java.naming,jdk.unsupported")).contains("answered");
    }

    @Test
    void theErrorNamesTheMissingModule() throws Exception {
        assertThat(pingWith("java.se")).contains("--add-modules jdk.unsupported");
    }

    private String pingWith(String modules) throws Exception {
        ProcessBuilder command = Jvm.command(Ping.class, server.endpoint());
        command.command().add(1, "--limit-modules=" + modules);
        return Jvm.run(command);
    }

    /** Prints the result or the error. */
    static final class Ping {
        private Ping() {}

        public static void main(String[] endpoints) {
            try (Tenure client = Tenure.builder().endpoints(endpoints).requestTimeout(Duration.ofMinutes(1)).build()) {
                System.out.println(client.ping() + " answered");
            } catch (TenureException e) {
                System.out.println(e.getMessage());
            }
        }
    }
}
