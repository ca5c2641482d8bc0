package io.tenure.spring.config;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.awaitility.Awaitility.await;

import io.tenure.Tenure;
import io.tenure.testing.TenureServer;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import org.awaitility.core.ThrowingRunnable;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.AbstractEnvironment;

/** Gives each test a server, and starts applications that import its sets. */
abstract class ImportFixture {
    @AutoClose
    final TenureServer server = TenureServer.start();
    @AutoClose
    final Tenure tenure = server.client();
    @TempDir
    Path folder;
    final List<String> arguments = new ArrayList<>(List.of("--argument=command line"));
    private final PrintStream stdout = System.out;
    private final ByteArrayOutputStream output = new ByteArrayOutputStream();

    /** Boot 4's extension for this needs JUnit 6. */
    @BeforeEach
    void captureOutput() {
        System.setOut(new PrintStream(output, true, UTF_8));
    }

    @AfterEach
    void printOutput() {
        System.setOut(stdout);
        stdout.print(output());
    }

    String output() {
        return output.toString(UTF_8);
    }

    /** The lines go into application.properties, where later ones win. */
    ConfigurableApplicationContext start(Class<?> application, String imports, String... lines) throws IOException {
        Files.writeString(folder.resolve("application.properties"), String.join("\n", "tenure.endpoints=" + server.endpoint(),
                "tenure.request-timeout=60s", "tenure.config.directory=" + folder.resolve("copies"), "spring.main.banner-mode=off",
                "spring.config.import=" + imports, String.join("\n", lines)));
        // TENURE_ENDPOINTS would take precedence over the file.
        return new SpringApplicationBuilder(application).web(WebApplicationType.NONE).environment(new AbstractEnvironment() {})
                .properties("spring.config.location=" + folder + "/").run(arguments.toArray(String[]::new));
    }

    static void eventually(ThrowingRunnable assertion) {
        await().pollInSameThread().dontCatchUncaughtExceptions().atMost(Duration.ofMinutes(1)).untilAsserted(assertion);
    }
}
