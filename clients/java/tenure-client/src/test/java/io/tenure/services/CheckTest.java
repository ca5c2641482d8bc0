package io.tenure.services;

import static io.tenure.support.Refusals.assertInvalid;
import static io.tenure.support.Waiting.TIMEOUT;
import static io.tenure.support.Waiting.eventually;
import static java.nio.charset.StandardCharsets.UTF_8;
import static java.time.Duration.ofMillis;
import static java.time.Duration.ofMinutes;
import static org.assertj.core.api.Assertions.assertThat;

import com.sun.net.httpserver.HttpServer;
import io.tenure.support.SharedServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Collections;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.SynchronousQueue;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Runs each kind of check against servers and commands of the test. */
class CheckTest extends SharedServer {
    @Test
    void httpAndTcpChecksReachTheInstance() throws Exception {
        HttpServer http = HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);
        http.createContext("/", exchange -> {
            exchange.getResponseHeaders().add("Location", "/200");
            exchange.sendResponseHeaders(Integer.parseInt(exchange.getRequestURI().getPath().substring(1)), 0);
            exchange.getResponseBody().write(String.valueOf(exchange.getRequestHeaders().getFirst("Authorization")).getBytes(UTF_8));
            exchange.close();
        });
        http.start();
        int port = http.getAddress().getPort();
        Service web = service().port(port);
        try {
            assertThat(firstResult(web, Check.http("/200"))).isEqualTo(Health.passing("HTTP 200 OK"));
            assertThat(firstResult(web.check(Check.tcp()), Check.http("/302")).toString()).contains("CRITICAL", "HTTP 302");
            assertThat(firstResult(web, Check.http("http://a:b%40@127.0.0.1:" + port + "/503")).output()).contains("503", "Basic YTpiQA==");
            assertThat(firstResult(web, Check.tcp())).isEqualTo(Health.passing("127.0.0.1:" + port + " accepts connections"));
        } finally {
            http.stop(0);
        }
    }

    @Test
    void aPortThatDoesNotListenIsCritical() throws Exception {
        try (Socket bound = new Socket()) {
            bound.bind(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0));
            assertThat(firstResult(service(), Check.tcp("127.0.0.1", bound.getLocalPort())).isCritical()).isTrue();
            assertThat(firstResult(service().port(bound.getLocalPort()), Check.http("/")).isCritical()).isTrue();
        }
    }

    @Test
    void aCommandReportsItsExitCodeAndOutput(@TempDir Path directory) throws InterruptedException {
        assertThat(firstResult(service(), Check.command("echo", "$HOME; x"))).isEqualTo(Health.passing("$HOME; x"));
        assertThat(firstResult(service(), Check.command("sh", "-c", "echo no >&2; exit 3")))
                .isEqualTo(Health.critical("exit status: 3\nno"));
        assertThat(firstResult(service(), Check.command("seq", "50000")).output()).startsWith("1\n2\n").endsWith("…");
        assertThat(firstResult(service(), Check.command(directory.resolve("missing").toString())).isCritical()).isTrue();
    }

    @Test
    void closingKillsARunningCommand(@TempDir Path directory) throws IOException {
        Path file = directory.resolve("pid");
        Check check = Check.command("sh", "-c", "echo $$ >\"$0\"; exec sleep 300", file.toString()).timeout(ofMinutes(5));
        Registration registration = tenure.services().register(service().id("killed").check(check));
        eventually(() -> assertThat(file).isNotEmptyFile());
        registration.close();
        ProcessBuilder exists = new ProcessBuilder("sh", "-c", "kill -0 \"$0\"", Files.readAllLines(file).get(0));
        eventually(() -> assertThat(exists.start().waitFor()).isNotZero());
    }

    @Test
    void aCallbackThatThrowsOrHangsHasFailed() throws InterruptedException {
        assertThat(firstResult(service(), Check.of(() -> {
            throw new IOException("no database");
        }))).isEqualTo(Health.critical("java.io.IOException: no database"));
        Check hanging = Check.of(new SynchronousQueue<Health>()::take).timeout(ofMillis(100));
        try (Registration registration = tenure.services().register(service().id("hanging").check(hanging))) {
            assertThat(healthOf(registration)).isEqualTo(Health.critical("no result within 100 ms"));
        }
    }

    @Test
    void onlyResultsInARowChangeTheHealth() {
        LinkedBlockingQueue<Health> results = new LinkedBlockingQueue<>();
        Check check = Check.of(results::take).every(ofMillis(1)).timeout(ofMinutes(10)).failAfter(2).passAfter(2);
        try (Registration registration = tenure.services().register(service().id("row").check(check))) {
            Collections.addAll(results, Health.passing("1"), Health.critical("2"), Health.passing("3"), Health.passing("4"));
            eventually(() -> assertThat(healthOf(registration)).isEqualTo(Health.passing("4")));
            Collections.addAll(results, Health.critical("5"), Health.passing("6"), Health.critical("7"), Health.critical("8"));
            eventually(() -> assertThat(healthOf(registration)).isEqualTo(Health.critical("8")));
        }
    }

    @Test
    void wrongChecksAreRefusedAtOnce() {
        assertInvalid(() -> firstResult(service(), Check.tcp()), "needs a port");
        assertInvalid(() -> firstResult(service(), Check.http("/health")), "needs a port");
        assertInvalid(() -> firstResult(service(), Check.http("health")), "path such as");
        assertInvalid(Check::command, "name of a program");
        assertInvalid(() -> Check.tcp().every(Duration.ZERO), "at least");
        assertInvalid(() -> Check.tcp().failAfter(0), "at least");
    }

    private static Service service() {
        return Service.of("checked", "127.0.0.1").ttl(ofMinutes(5));
    }

    private Health firstResult(Service service, Check check) throws InterruptedException {
        try (Registration registration = tenure.services().register(service.check(check.timeout(TIMEOUT)))) {
            return healthOf(registration);
        }
    }

    private Health healthOf(Registration registration) throws InterruptedException {
        registration.awaitListed(TIMEOUT);
        return tenure.services().list("checked").stream().filter(found -> found.id().equals(registration.id())).findAny().get().health();
    }
}
