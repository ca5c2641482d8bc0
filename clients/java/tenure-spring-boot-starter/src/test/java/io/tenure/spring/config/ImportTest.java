package io.tenure.spring.config;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.PermissionException;
import io.tenure.testing.TenureServer;
import java.io.IOException;
import java.nio.file.Files;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.EnableConfigurationProperties;

/** How an application starts with {@code spring.config.import=tenure:SET}. */
class ImportTest extends ImportFixture {
    private static final String HASTY = "tenure.request-timeout=2s";

    record Host(String name, List<Integer> ports) {}

    @ConfigurationProperties("shop")
    record Settings(int maxWorkers, Duration idleTime, List<Host> hosts, List<String> tags) {}

    @EnableConfigurationProperties(Settings.class)
    static class Shop {}

    @Test
    void itemsBindLikeYaml() throws IOException {
        tenure.config("shop").publish(Map.of("shop.max_workers", 8, "shop",
                Map.of("idleTime", "${minutes}m", "tags", List.of(), "hosts", List.of(Map.of("name", "a", "ports", List.of(1, 2))))));
        try (var context = start(Shop.class, "tenure:shop", "minutes=5", "shop.tags=old")) {
            assertThat(context.getBean(Settings.class))
                    .isEqualTo(new Settings(8, Duration.ofMinutes(5), List.of(new Host("a", List.of(1, 2))), List.of()));
        }
    }

    @Test
    void fractionsAreExactTexts() throws IOException {
        tenure.config("shop").publish(Map.of("a", 0.0001, "b", 1.5, "c", 1e7));
        try (var context = start(Shop.class, "tenure:shop")) {
            assertThat(context.getEnvironment().resolvePlaceholders("${a} ${b} ${c}")).isEqualTo("0.0001 1.5 10000000");
        }
    }

    @Test
    void precedenceIsThatOfOtherImportsAndAProfileCanChooseTheCluster() throws IOException {
        tenure.config("common").publish(Map.of("b", "common", "c", "common"));
        tenure.config("shop").publish(Map.of("c", "shop", "d", "shop", "argument", "shop"));
        Files.writeString(folder.resolve("application-prod.properties"), "d=profile\ntenure.endpoints=" + server.endpoint());
        try (var context =
                start(Shop.class, "tenure:common,tenure:shop", "a=file", "b=file", "spring.profiles.active=prod", "tenure.endpoints=")) {
            assertThat(Stream.of("a", "b", "c", "d", "argument").map(context.getEnvironment()::getProperty))
                    .containsExactly("file", "common", "shop", "profile", "command line");
        }
    }

    @Test
    void anOptionalSetCanAppearLater() throws IOException {
        start(Shop.class, "optional:tenure:shop", "tenure.endpoints=").close();
        start(Shop.class, "tenure:shop", "tenure.enabled=false").close();
        try (var context = start(Shop.class, "optional:tenure:shop")) {
            tenure.config("shop").put("a", 1);
            eventually(() -> assertThat(context.getEnvironment().getProperty("a")).isEqualTo("1"));
        }
    }

    @Test
    void bootsSettingMakesEachSetOptional() throws IOException {
        arguments.add("--spring.config.on-not-found=ignore");
        try (var context = start(Shop.class, "tenure:shop")) {
            tenure.config("shop").put("a", 1);
            eventually(() -> assertThat(context.getEnvironment().getProperty("a")).isEqualTo("1"));
        }
    }

    @Test
    void anApplicationWithAPasswordStartsWithItsCopyDuringAnOutage() throws IOException {
        String login = "tenure.user=shop\ntenure.password=secret";
        server.run("config", "set", "shop", "a", "1");
        server.run("role", "allow", "shop", "--config=shop");
        server.run("user", "add", "shop:secret", "--role", "shop");
        server.run("user", "add", "root:other");
        server.run("auth", "enable");
        start(Shop.class, "tenure:shop", login).close();
        assertThatThrownBy(() -> start(Shop.class, "optional:tenure:shop", login, "tenure.password=wrong"))
                .hasCauseInstanceOf(PermissionException.class);
        server.run("--user=root:other", "config", "set", "shop", "a", "2");
        server.pause();
        assertThatThrownBy(() -> start(Shop.class, "tenure:other", login, HASTY)).hasMessageContaining("no saved version");
        try (var context = start(Shop.class, "tenure:shop,optional:tenure:other", login, HASTY)) {
            assertThat(context.getEnvironment().getProperty("a")).isEqualTo("1");
            assertThat(output()).contains("starting with the copy of tenure:shop", "starting without tenure:other");
            server.resume();
            eventually(() -> assertThat(context.getEnvironment().getProperty("a")).isEqualTo("2"));
        }
    }

    @Test
    void mutualTlsWorksWithFilesAndWithABundle() throws IOException {
        String certs = folder + "/certs/";
        server.run("cert", "init", "n1=127.0.0.1", "--client", "shop", "--dir", certs);
        try (TenureServer secured = TenureServer.start("--listen-client-urls=https://127.0.0.1:0", "--cert-file=" + certs + "n1.pem",
                "--key-file=" + certs + "n1.key", "--trusted-ca-file=" + certs + "ca.pem")) {
            secured.run("--cacert=" + certs + "ca.pem", "--cert=" + certs + "shop.pem", "--key=" + certs + "shop.key",
                    "config", "set", "shop", "a", "1");
            String cluster = "tenure.config.directory=\ntenure.endpoints=" + secured.endpoint();
            start(Shop.class, "tenure:shop", cluster, "tenure.ssl.ca-file=" + certs + "ca.pem",
                    "tenure.ssl.cert-file=" + certs + "shop.pem", "tenure.ssl.key-file=" + certs + "shop.key").close();
            String bundle = "spring.ssl.bundle.pem.db.";
            start(Shop.class, "tenure:shop", cluster, "tenure.ssl.bundle=db", bundle + "truststore.certificate=file:" + certs + "ca.pem",
                    bundle + "keystore.certificate=file:" + certs + "shop.pem", bundle + "keystore.private-key=file:" + certs + "shop.key")
                    .close();
        }
    }

    @Test
    void errorsSayWhatToDo() {
        tenure.put("/config/damaged", "{");
        tenure.config("profiles").put("spring.profiles.active", "prod");
        Map.of("tenure:", "name one set", "tenure:a;b", "name one set", "tenure://db:2379", "name one set", "tenure:none", "publish it",
                "optional:tenure:damaged", "is damaged", "tenure:profiles", "cannot choose profiles")
                .forEach((imports, reason) -> assertThatThrownBy(() -> start(Shop.class, imports)).hasMessageContaining(reason));
        assertThatThrownBy(() -> start(Shop.class, "tenure:shop", "tenure.endpoints=")).hasMessageContaining("set tenure.endpoints");
        assertThat(output()).contains("cannot import tenure:none", "optional:tenure:SET");
    }

    @Test
    void noThreadOutlivesAnApplicationOrAFailedStart() throws IOException {
        tenure.config("shop").put("shop.max-workers", 1);
        tenure.config("invalid").put("shop.max-workers", "many");
        Set<Thread> before = Thread.getAllStackTraces().keySet();
        start(Shop.class, "tenure:shop,optional:tenure:none").close();
        assertThatThrownBy(() -> start(Shop.class, "tenure:invalid")).hasStackTraceContaining("shop.max-workers");
        assertThatThrownBy(() -> start(Shop.class, "tenure:shop,tenure:none")).isInstanceOf(ImportException.class);
        assertThat(folder.resolve("copies/invalid.json")).doesNotExist();
        eventually(() -> assertThat(Thread.getAllStackTraces().keySet())
                .noneMatch(thread -> thread.getName().startsWith("tenure-") && !before.contains(thread)));
    }

    @Test
    void anOutageDoesNotBringBackADeletedOptionalSet() throws IOException {
        Files.writeString(Files.createDirectory(folder.resolve("copies")).resolve("canary.json"), "{\"banner\":\"old\"}");
        start(Shop.class, "optional:tenure:canary").close();
        server.close();
        try (var context = start(Shop.class, "optional:tenure:canary", HASTY)) {
            assertThat(context.getEnvironment().getProperty("banner")).isNull();
        }
    }
}
