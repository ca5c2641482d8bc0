package io.tenure;

import static io.tenure.support.Waiting.TIMEOUT;
import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.nextOf;
import static io.tenure.support.Waiting.resultOf;
import static java.nio.charset.StandardCharsets.UTF_8;
import static java.time.Duration.ofMillis;
import static java.time.Duration.ofMinutes;
import static java.time.Duration.ofSeconds;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.support.Jvm;
import java.io.IOException;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.junit.jupiter.api.io.TempDir;

/** Sessions and locks on a real etcd. */
@EnabledIfEnvironmentVariable(named = "ETCD_BIN", matches = ".+")
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
@Timeout(value = 5, unit = TimeUnit.MINUTES)
class EtcdTest {
    private static final Pattern ADDRESS = Pattern.compile("serving client traffic.*\"address\":\"(127\\.0\\.0\\.1:\\d+)\"");

    private Process etcd;
    private Tenure tenure;
    private Tenure other;

    @BeforeAll
    void start(@TempDir Path directory) throws IOException {
        etcd = launch(directory);
        TenureBuilder settings = settings(addressOf(directory));
        tenure = settings.build();
        other = settings.build();
    }

    private static Process launch(Path directory) throws IOException {
        String anyPort = "http://127.0.0.1:0";
        ProcessBuilder command = new ProcessBuilder(System.getenv("ETCD_BIN"), "--data-dir=" + directory.resolve("data"),
                "--listen-client-urls=" + anyPort, "--advertise-client-urls=" + anyPort, "--listen-peer-urls=" + anyPort,
                "--enable-grpc-gateway=false", "--unsafe-no-fsync");
        command.environment().keySet().removeIf(variable -> variable.startsWith("ETCD_"));
        return command.redirectErrorStream(true).redirectOutput(directory.resolve("log").toFile()).start();
    }

    private static String addressOf(Path directory) throws IOException {
        Path log = directory.resolve("log");
        eventually(() -> assertThat(log).content(UTF_8).containsPattern(ADDRESS));
        Matcher address = ADDRESS.matcher(new String(Files.readAllBytes(log), UTF_8));
        assertThat(address.find()).isTrue();
        return address.group(1);
    }

    private static TenureBuilder settings(String address) {
        return Tenure.builder().endpoints(address).sessionTtl(ofMinutes(30)).requestTimeout(TIMEOUT);
    }

    @AfterAll
    void stop() throws InterruptedException {
        Stream.of(tenure, other).filter(Objects::nonNull).forEach(Tenure::close);
        etcd.destroyForcibly().waitFor();
    }

    @Test
    void watchesGetTheirOwnEventsThroughTheGrpcProxy(@TempDir Path directory) throws Exception {
        String address;
        // The proxy does not log a port that the system has chosen.
        try (ServerSocket free = new ServerSocket(0)) {
            address = "127.0.0.1:" + free.getLocalPort();
        }
        Process proxy = new ProcessBuilder(System.getenv("ETCD_BIN"), "grpc-proxy", "start", "--endpoints=" + other.ping(),
                "--listen-addr=" + address, "--advertise-client-url=" + address, "--data-dir=" + directory)
                .redirectErrorStream(true).redirectOutput(directory.resolve("log").toFile()).start();
        try (Tenure client = Tenure.builder().endpoints(address).requestTimeout(TIMEOUT).build()) {
            BlockingQueue<String> seen = new LinkedBlockingQueue<>();
            List<CompletableFuture<Watch>> watches = new ArrayList<>();
            for (int i = 0; i < 5; i++) {
                String prefix = "watched" + i;
                watches.add(client.watchAsync(prefix, 0, event -> seen.add(prefix + " got " + event.key())));
            }
            resultOf(CompletableFuture.allOf(watches.toArray(new CompletableFuture<?>[0])));
            for (int i = 0; i < watches.size(); i++) {
                other.put("watched" + i, "value");
                assertThat(nextOf(seen)).isEqualTo("watched" + i + " got watched" + i);
                resultOf(watches.get(i)).close();
            }
        } finally {
            proxy.destroyForcibly().waitFor();
        }
    }

    @Test
    void aWorkerOfAPoolFailsInsteadOfWaiting() {
        ServerFixture.assertFails(UnsupportedException.class, "version of Tenure", () -> tenure.pool("orders").slots(1).work(slot -> {}));
    }

    @Test
    void aLockIsHandedOverWithinAndBetweenClients() throws Exception {
        HeldLock held = tenure.lock("handover").acquire();
        assertThat(other.lock("handover").tryAcquire()).isNull();
        CompletableFuture<HeldLock> second = other.lock("handover").acquireAsync();
        CompletableFuture<HeldLock> third = other.lock("handover").acquireAsync();
        eventually(() -> assertThat(tenure.list("handover/")).hasSize(2));
        assertThat(held.txn().put("data", "value").commit().succeeded()).isTrue();
        held.close();
        resultOf(second).close();
        resultOf(third).close();
    }

    @Test
    void simultaneousAttemptsDoNotWaitForTheWinner() throws Exception {
        List<CompletableFuture<Boolean>> attempts = new ArrayList<>();
        for (int i = 0; i < 10; i++) {
            attempts.add(tenure.lock("attempts").tryAcquireAsync(Duration.ZERO).thenApply(Objects::nonNull));
        }
        resultOf(CompletableFuture.allOf(attempts.toArray(new CompletableFuture<?>[0])));
        assertThat(attempts).filteredOn(CompletableFuture::join).hasSize(1);
    }

    @Test
    void aLeaseIsRenewedUntilItIsRevoked() throws Exception {
        Lease lease = tenure.grant(LeaseSpec.ttl(ofMillis(5500)));
        assertThat(lease.ttl()).isEqualTo(ofSeconds(6));
        ServerFixture.awaitRenewals(tenure, 1);
        other.revoke("", lease.id());
        assertThat(ServerFixture.lossOf(lease).kind()).isEqualTo(Loss.Kind.LEASE_ENDED);
    }

    @Test
    void aPingNeedsALoginButNoPermission(@TempDir Path directory) throws Exception {
        Process secured = launch(directory);
        try {
            String address = addressOf(directory);
            for (String arguments : new String[] {"user add app:secret", "user add root:secret", "auth enable"}) {
                ProcessBuilder command = new ProcessBuilder(System.getenv("TENURE_BIN"), "--endpoints=" + address, "--command-timeout=60s");
                Collections.addAll(command.command(), arguments.split(" ", -1));
                Jvm.run(command);
            }
            try (Tenure user = settings(address).login("app", "secret").build(); Tenure anonymous = settings(address).build()) {
                assertThat(user.ping()).endsWith(address);
                ServerFixture.assertFails(PermissionException.class, "needs a login", anonymous::ping);
            }
        } finally {
            secured.destroyForcibly().waitFor();
        }
    }

    @Test
    void featuresOfTenureAreRefused() {
        LeaseSpec plain = LeaseSpec.ttl(ofMinutes(1));
        ServerFixture.assertFails(UnsupportedException.class, "Tenure", () -> tenure.grant(plain.grace(ofMinutes(1))));
        ServerFixture.assertFails(UnsupportedException.class, "Tenure", () -> tenure.grant(plain.holderOnly()));
        ServerFixture.assertFails(UnsupportedException.class, "Tenure", () -> tenure.leases(LeaseFilter.live()));
        ServerFixture.assertFails(UnsupportedException.class, "Tenure", () -> tenure.watchLeases("", lease -> {}));
    }

    @Test
    void errorsSayThatTheServerIsEtcd() {
        String server = "the server is etcd";
        try (Lease lease = tenure.grant(LeaseSpec.ttl(ofMinutes(30)))) {
            ServerFixture.assertFails(UnsupportedException.class, server, () -> lease.txn().put("refused", "").commit());
            ServerFixture.assertFails(UnsupportedException.class, server, () -> tenure.grant(LeaseSpec.childOf(lease)));
        }
    }
}
