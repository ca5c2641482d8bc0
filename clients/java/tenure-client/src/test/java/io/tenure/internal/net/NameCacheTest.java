package io.tenure.internal.net;

import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.UnavailableException;
import io.tenure.support.Jvm;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.util.Arrays;
import java.util.Collections;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledOnJre;
import org.junit.jupiter.api.condition.JRE;
import org.junit.jupiter.api.io.TempDir;

/** {@link NameCache} depends on a private field of the JDK, and does nothing if that changes. Only this test would notice. */
@DisabledOnJre(value = JRE.JAVA_8, disabledReason = "it lacks jdk.net.hosts.file")
class NameCacheTest {
    @Test
    void aFurtherAttemptBypassesTheCacheOfTheJvm(@TempDir Path directory) throws Exception {
        ProcessBuilder command = Jvm.command(Lookups.class);
        // With these settings, the JVM keeps its answers forever.
        command.command().addAll(1, Arrays.asList("-Djdk.net.hosts.file=" + directory.resolve("hosts"), "-Dsun.net.inetaddr.ttl=-1",
                "-Djava.security.properties=" + Files.write(directory.resolve("security"),
                        Collections.singleton("networkaddress.cache.negative.ttl=-1"))));
        assertThat(Jvm.run(command)).contains("[unknown, unknown, 127.0.0.2, 127.0.0.2, 127.0.0.3]");
    }

    /** Adds a name and changes its address. After each change, it prints the results of a first and a further attempt. */
    static final class Lookups {
        private Lookups() {}

        public static void main(String[] arguments) throws IOException {
            System.out.println(Arrays.asList(
                    resolve("127.0.0.1 other.test", 0),
                    resolve("127.0.0.2 member.test", 0),
                    resolve("127.0.0.2 member.test", 1),
                    resolve("127.0.0.3 member.test", 0),
                    resolve("127.0.0.3 member.test", 1)));
        }

        private static String resolve(String hosts, int attempt) throws IOException {
            Files.write(Paths.get(System.getProperty("jdk.net.hosts.file")), Collections.singleton(hosts));
            try {
                return Endpoint.parseAll("member.test:2379", new Tls.Sources()).get(0).resolve(attempt).getHostString();
            } catch (UnavailableException e) {
                return "unknown";
            }
        }
    }
}
