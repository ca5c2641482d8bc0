package io.tenure.spring.config;

import static org.awaitility.Awaitility.await;

import io.tenure.Tenure;
import io.tenure.testing.TenureServer;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import org.awaitility.core.ThrowingRunnable;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.AbstractEnvironment;

/** Gives each test a server, and starts applications that import its sets. */
@ExtendWith(OutputCaptureExtension.class)
abstract class ImportFixture {
    @AutoClose
    final TenureServer server = TenureServer.start();
    @AutoClose
    final Tenure tenure = server.client();
    @TempDir
    Path folder;

    /** The lines go into application.properties, where later ones win. */
    ConfigurableApplicationContext start(Class<?> application, String imports, String... lines) throws IOException {
        Files.writeString(folder.resolve("application.properties"), String.join("\n", "tenure.endpoints=" + server.endpoint(),
                "tenure.request-timeout=60s", "tenure.config.directory=" + folder.resolve("copies"), "spring.main.banner-mode=off",
                "spring.config.import=" + imports, String.join("\n", lines)));
        // TENURE_ENDPOINTS would take precedence over the file.
        return new SpringApplicationBuilder(application).web(WebApplicationType.NONE).environment(new AbstractEnvironment() {})
                .run("--spring.config.location=" + folder + "/", "--argument=command line");
    }

    static void eventually(ThrowingRunnable assertion) {
        await().pollInSameThread().dontCatchUncaughtExceptions().atMost(Duration.ofMinutes(1)).untilAsserted(assertion);
    }
}
