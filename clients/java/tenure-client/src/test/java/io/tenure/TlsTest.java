package io.tenure;

import static java.nio.charset.StandardCharsets.UTF_16LE;
import static java.nio.charset.StandardCharsets.UTF_8;
import static java.nio.file.StandardCopyOption.REPLACE_EXISTING;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.awaitility.Awaitility.await;

import io.tenure.support.Proxy;
import io.tenure.testing.TenureServer;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.time.Duration;
import javax.net.ssl.TrustManagerFactory;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Mutual TLS with files from OpenSSL, and the messages for wrong settings. */
class TlsTest {
    private static final Duration TIMEOUT = Duration.ofMinutes(1);

    @TempDir
    static Path directory;
    private static TenureServer server;

    @BeforeAll
    static void start() throws Exception {
        Files.copy(TlsTest.class.getResourceAsStream("certificates.sh"), file("certificates.sh"));
        Process script = new ProcessBuilder("bash", "certificates.sh").directory(directory.toFile())
                .redirectErrorStream(true).redirectOutput(file("log").toFile()).start();
        int code = script.waitFor();
        assertThat(code).as(text("log")).isZero();
        server = serve("server");
    }

    @AfterAll
    static void stop() {
        server.close();
    }

    @ParameterizedTest
    @CsvSource({"ec.pem, ec.key", "ec.pem, ec-pkcs8.key", "p384.pem, p384.key", "rsa.pem, rsa.key", "rsa.pem, rsa-pkcs1.key",
        "chain.pem, leaf.key", "combined.pem, combined.pem"})
    void usualFormatsWork(String cert, String key) {
        assertConnects(client(cert, key));
    }

    @Test
    void filesFromWindowsAndYamlWork() throws IOException {
        Files.write(file("windows.pem"), ("\uFEFF" + text("ec.pem").replace("\n", "\r\n")).getBytes(UTF_8));
        Files.write(file("windows.key"), ("\uFEFF" + text("ec.key").replace("\n", "\r\n")).getBytes(UTF_16LE));
        Files.write(file("bundle.pem"), ("# 证书\n" + text("other-ca.pem").trim() + text("ca.pem").replace("\n", " \n\t")).getBytes(UTF_8));
        assertConnects(client("windows.pem", "windows.key").trust(file("bundle.pem")));
    }

    @ParameterizedTest
    @CsvSource({"ec.pem, encrypted.key, is encrypted", "rsa.pem, encrypted-pkcs1.key, is encrypted", "ec.pem, leaf.key, does not match",
        "ec.pem, p384.key, does not match", "ec.pem, rsa.key, does not match", "rsa.pem, ec.key, does not match",
        "ec.pem, missing.key, missing.key\" does not exist", "ec.key, ec.pem, has no certificate", "ec.pem, ec.pem, has no private key",
        "cut.pem, ec.key, is incomplete", "damaged.pem, ec.key, damaged certificate", "garbled.pem, ec.key, invalid base64",
        "., ec.key, cannot be read", "huge.pem, ec.key, larger than 4 MiB", "ec.pem, -----BEGIN PRIVATE KEY, must be a path"})
    void wrongFilesAreRefusedAtOnce(String cert, String key, String cause) {
        assertThatThrownBy(client(cert, key)::build).isInstanceOf(InvalidArgumentException.class).hasMessageContaining(cause);
    }

    @Test
    void contentReplacesEarlierFiles() throws IOException {
        TenureBuilder builder = client("missing.pem", "missing.key").trust(file("other-ca.pem"));
        assertConnects(builder.trustPem(Files.readAllBytes(file("ca.pem")))
                .identityPem(Files.readAllBytes(file("ec.pem")), Files.readAllBytes(file("ec.key"))));
        assertThatThrownBy(builder.trustPem(new byte[0])::build).hasMessageContaining("the CA data has no certificate");
    }

    @Test
    void aWrongCaIsNamed() {
        assertFails(client("ec.pem", "ec.key").trust(file("other-ca.pem")), "is not signed by a trusted CA");
    }

    @Test
    void aFactoryReplacesAnEarlierFile() throws Exception {
        TrustManagerFactory factory = TrustManagerFactory.getInstance("PKIX");
        TenureBuilder builder = client("ec.pem", "ec.key").trust(factory);
        assertThatThrownBy(builder::build).isInstanceOf(InvalidArgumentException.class).hasMessageContaining("not initialized");
        factory.init((KeyStore) null);
        assertFails(builder, "is not signed by a trusted CA");
    }

    @Test
    void aWrongHostNameIsNamed() {
        try (TenureServer other = serve("elsewhere")) {
            assertFails(client("ec.pem", "ec.key").endpoints(other.endpoint()), "is not valid for this host");
        }
    }

    @Test
    void aMissingClientCertificateIsNamed() {
        assertFails(Tenure.builder().endpoints(server.endpoint()).trust(file("ca.pem")), "client certificate");
    }

    @Test
    void aPortWithoutTlsIsNamed() {
        try (TenureServer plain = TenureServer.start()) {
            assertFails(client("ec.pem", "ec.key").endpoints(plain.endpoint().replace("http:", "https:")), "no TLS");
        }
    }

    @Test
    void aClosedHandshakeIsNamedInOneLine() {
        try (Proxy proxy = Proxy.to(server.endpoint());
                Tenure tenure = client("ec.pem", "ec.key").endpoints(proxy.endpoint()).requestTimeout(Duration.ofSeconds(1)).build()) {
            proxy.filterRequests((connection, data) -> {
                proxy.cut();
                return data;
            });
            await().atMost(TIMEOUT).untilAsserted(() -> assertThatThrownBy(tenure::ping).hasMessageContaining("TLS negotiation);"));
        }
    }

    @Test
    void aPortWithTlsIsNamed() {
        assertFails(Tenure.builder().endpoints(server.endpoint().replace("https:", "http:")), "use https://");
    }

    @Test
    void renewedFilesNeedNoRestart() throws IOException {
        try (Tenure tenure = client(copy("stranger.pem", "renewed.pem"), copy("stranger.key", "renewed.key"))
                .requestTimeout(Duration.ofSeconds(1)).build()) {
            assertFails(tenure, "client certificate");
            copy("ec.pem", "renewed.pem");
            copy("ec.key", "renewed.key");
            await().atMost(TIMEOUT).ignoreException(UnavailableException.class).untilAsserted(tenure::ping);
        }
    }

    @Test
    void aHalfDoneRenewalKeepsThePreviousPair() throws IOException {
        try (Tenure tenure = client(copy("ec.pem", "half.pem"), copy("ec.key", "half.key")).build()) {
            tenure.ping();
            copy("rsa.pem", "half.pem");
            assertConnectsAgain(tenure);
        }
    }

    @Test
    void laterChangesOfTheBuilderHaveNoEffect() {
        TenureBuilder builder = client("ec.pem", "ec.key");
        try (Tenure tenure = builder.build()) {
            tenure.ping();
            builder.trust(file("other-ca.pem"));
            assertConnectsAgain(tenure);
        }
    }

    /** The first renewal opens a connection of its own. */
    private static void assertConnectsAgain(Tenure tenure) {
        long opened = tenure.metric(Metric.CONNECTIONS_OPENED);
        tenure.grant(LeaseSpec.ttl(Duration.ofSeconds(10)));
        await().atMost(TIMEOUT).until(() -> tenure.metric(Metric.CONNECTIONS_OPENED) > opened);
    }

    private static void assertConnects(TenureBuilder builder) {
        try (Tenure tenure = builder.build()) {
            assertThat(server.endpoint()).endsWith(tenure.ping());
        }
    }

    private static void assertFails(TenureBuilder builder, String cause) {
        try (Tenure tenure = builder.requestTimeout(Duration.ofMillis(300)).build()) {
            assertFails(tenure, cause);
        }
    }

    /** On a busy machine, the first calls time out before the handshake fails. */
    private static void assertFails(Tenure tenure, String cause) {
        await().atMost(TIMEOUT).untilAsserted(
                () -> assertThatThrownBy(tenure::ping).isInstanceOf(UnavailableException.class).hasMessageContaining(cause));
    }

    private static TenureServer serve(String name) {
        return TenureServer.start("--listen-client-urls=https://127.0.0.1:0", "--client-cert-auth", "--trusted-ca-file=" + file("ca.pem"),
                "--cert-file=" + file(name + ".pem"), "--key-file=" + file(name + ".key"));
    }

    private static TenureBuilder client(String cert, String key) {
        return Tenure.builder().endpoints(server.endpoint()).requestTimeout(TIMEOUT).trust(file("ca.pem")).identity(file(cert), file(key));
    }

    private static String copy(String from, String to) throws IOException {
        Files.copy(file(from), file(to), REPLACE_EXISTING);
        return to;
    }

    private static String text(String name) throws IOException {
        return new String(Files.readAllBytes(file(name)), UTF_8);
    }

    private static Path file(String name) {
        return directory.resolve(name);
    }
}
