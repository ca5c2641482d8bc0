package io.tenure.spring;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.testing.TenureServer;
import java.io.File;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.ConfigurableApplicationContext;

/** An application needs none of the optional dependencies. It gets its own JVM, where linking to one of them fails. */
class OnlyTheStarterTest {
    private static final Pattern REQUIRED_JARS = Pattern.compile("(tenure-[a-z-]+|commons-logging|micrometer-(commons|observation)"
            + "|spring-(boot|boot-autoconfigure|core|jcl|beans|context|aop|expression))-[0-9].*");

    @EnableAutoConfiguration
    static class Shop {
        @TenureLock("orders/#{#id}")
        String pay(int id) {
            return "holding " + CurrentLock.get().name();
        }

        public static void main(String[] arguments) {
            try (ConfigurableApplicationContext context = SpringApplication.run(Shop.class, arguments)) {
                System.out.println(context.getBean(Shop.class).pay(17));
            }
        }
    }

    @Test
    void locksWithoutWarnings() throws Exception {
        String classPath = Stream.of(System.getProperty("java.class.path").split(File.pathSeparator)).map(File::new)
                .filter(file -> file.isDirectory() || REQUIRED_JARS.matcher(file.getName()).matches())
                .map(File::getPath).collect(Collectors.joining(File.pathSeparator));
        try (TenureServer server = TenureServer.start()) {
            Process shop = new ProcessBuilder(System.getProperty("java.home") + "/bin/java", "-XX:TieredStopAtLevel=1", "-cp", classPath,
                    Shop.class.getName(), "--tenure.endpoints=" + server.endpoint(), "--tenure.request-timeout=60s")
                    .redirectErrorStream(true).start();
            assertThat(new String(shop.getInputStream().readAllBytes(), UTF_8))
                    .contains("holding orders/17").doesNotContain("not eligible");
            assertThat(shop.waitFor()).isZero();
        }
    }
}
