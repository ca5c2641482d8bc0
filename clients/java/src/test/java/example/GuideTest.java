// Runs the commands of docs/guides/java.md, and checks that its examples are code of this project. test.sh sets the variables.
package example;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.junit.jupiter.api.io.TempDir;

@EnabledIfEnvironmentVariable(named = "TENURE_GUIDE", matches = ".+")
@Timeout(value = 600, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
final class GuideTest {
    @Test
    void theCommandsBuildAndRunACopy(@TempDir Path data, @TempDir Path outside) throws Exception {
        try (Server server = Server.start(data)) {
            String script = String.join("", blocks("bash")).replace("http://127.0.0.1:2379", server.url);
            ProcessBuilder shell = new ProcessBuilder("bash", "-ec", script).directory(outside.toFile()).redirectErrorStream(true);
            String output = Server.output(shell.start());
            assertTrue(output.contains("shipped with token "), output);
            assertTrue(output.contains("probe@node-7, TTL 300 ms: NOT_RENEWED"), output);
            assertTrue(server.run("get", "orders/17").contains("shipped"));
            assertFalse(Files.isSymbolicLink(outside.resolve("orders/src/main/proto/leases.proto")));
        }
    }

    @Test
    void theExamplesAreCodeThatRuns() throws Exception {
        String code = Files.readString(Path.of("src/main/java/example/Orders.java"))
            + Files.readString(Path.of("src/test/java/example/LockTest.java"));
        assertEquals(3, blocks("java").size());
        for (String example : blocks("java")) {
            assertTrue(code.replaceAll("\\s+", " ").contains(example.replaceAll("\\s+", " ")), example);
        }
    }

    private static List<String> blocks(String language) throws Exception {
        String guide = Files.readString(Path.of(System.getenv("TENURE_GUIDE")));
        return Pattern.compile("```" + language + "\n(.*?)```", Pattern.DOTALL).matcher(guide).results()
            .map(block -> block.group(1)).toList();
    }
}
