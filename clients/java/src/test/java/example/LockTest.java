// Tests locks and sessions on real servers.
package example;

import static example.Server.LONG;
import static example.Server.await;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import example.Loss.Cause;
import example.TenureException.Kind;
import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.PutOption;
import io.grpc.netty.GrpcSslContexts;
import io.netty.handler.ssl.SslContext;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
final class LockTest {
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();
    private static Server server;
    private static Cluster cluster;

    @BeforeAll
    static void start(@TempDir Path data) throws Exception {
        server = Server.start(data);
        cluster = server.connect();
    }

    @AfterAll
    static void stop() {
        THREADS.shutdownNow();
        cluster.close();
        server.close();
    }

    @Test
    void excludesTheCommand() throws Exception {
        Process waiter;
        try (Lock lock = acquire("excludes")) {
            assertTrue(server.run("lock", "who", "excludes").contains("java@test"));
            assertEquals(124, server.spawn("lock", "run", "excludes", "--wait", "0s", "--", "true").waitFor());
            waiter = server.spawn("lock", "run", "excludes", "--ttl", "60s", "--", "echo", "ran");
            await(() -> claims("excludes") == 2);
            assertTrue(lock.isHeld() && waiter.isAlive());
        }
        assertTrue(Server.output(waiter).contains("ran"));
    }

    @Test
    void isExcludedByTheCommand() throws Exception {
        Process holder = server.spawn("lock", "run", "excluded", "--ttl", "60s", "--", "cat");
        await(() -> claims("excluded") == 1);
        fails(Kind.TIMEOUT, "still held", () -> Lock.acquire(cluster, "excluded", "", LONG, Duration.ZERO));
        Future<Lock> waiter = enqueue("excluded");
        assertFalse(waiter.isDone());
        holder.getOutputStream().close();
        waiter.get().close();
        Server.output(holder);
    }

    @Test
    void waitersAreServedInOrderWithRisingTokens() throws Exception {
        Lock holder = acquire("order");
        List<Future<Lock>> waiters = new ArrayList<>(List.of(enqueue("order"), enqueue("order"), enqueue("order")));
        while (!waiters.isEmpty()) {
            assertTrue(waiters.stream().noneMatch(Future::isDone));
            holder.close();
            Lock next = waiters.remove(0).get();
            assertTrue(next.token() > holder.token());
            holder = next;
        }
        holder.close();
        assertEquals(0, claims("order"));
    }

    @Test
    void aTimeoutOrAnInterruptLeavesNoClaim() throws Exception {
        try (Lock lock = acquire("timeout")) {
            fails(Kind.TIMEOUT, "still held", () -> Lock.acquire(cluster, "timeout", "", LONG, Duration.ofMillis(200)));
            assertEquals(1, claims("timeout"));
            enqueue("timeout").cancel(true);
            await(() -> claims("timeout") == 1);
            assertTrue(lock.isHeld());
        }
    }

    @Test
    void aWaiterWithoutItsKeyDoesNotTakeTheLock() throws Exception {
        try (Lock lock = acquire("gone")) {
            Future<Lock> waiter = enqueue("gone");
            server.run("del", "-p", "gone/");
            Throwable error = assertThrows(ExecutionException.class, waiter::get).getCause();
            assertEquals(Kind.LOST, assertInstanceOf(TenureException.class, error).kind());
            assertEquals(new Cause(Loss.Kind.BROKEN, ""), loss(lock).cause());
        }
    }

    @Test
    void keysOfLongerNamesAreSkipped() throws Exception {
        server.run("put", "outer/permits", "3");
        try (Lock inner = acquire("outer/inner"); Lock outer = Lock.acquire(cluster, "outer", "", LONG, Duration.ZERO)) {
            assertTrue(inner.isHeld() && outer.isHeld());
        }
        server.run("put", "outer/write/1700000000000000000", "");
        server.run("put", "outer/inner/1", "");
        fails(Kind.TIMEOUT, "still held", () -> Lock.acquire(cluster, "outer", "", LONG, Duration.ZERO));
    }

    @Test
    void aRevokeIsReportedWithItsReason() throws Exception {
        try (Lock lock = acquire("revoke")) {
            server.run("lease", "revoke", Long.toString(lock.leaseId()), "--reason", "node-7 is replaced");
            assertEquals(new Cause(Loss.Kind.REVOKED, "node-7 is replaced"), loss(lock).cause());
            assertFalse(lock.isHeld());
        }
    }

    @Test
    void aBreakIsReportedAndLaterWritesAreRefused() throws Exception {
        try (Lock lock = acquire("break")) {
            lock.commit(put("guarded", "before"));
            server.run("lock", "break", "break", "--reason", "it hangs");
            assertFalse(cluster.etcd().getKVClient().txn().If(lock.guard()).Then(put("guarded", "after")).commit().get().isSucceeded());
            fails(Kind.LOST, "its key was deleted", () -> lock.commit(put("guarded", "after")));
            assertEquals(new Cause(Loss.Kind.BROKEN, "it hangs"), loss(lock).cause());
            assertEquals(bytes("before"), cluster.etcd().getKVClient().get(bytes("guarded")).get().getKvs().get(0).getValue());
        }
    }

    @Test
    void aPausedServerEndsTheLockAtItsDeadline(@TempDir Path data) throws Exception {
        try (Server paused = Server.start(data); Cluster own = paused.connect()) {
            Lock lock = null;
            // A busy machine can lose a short lease before the lock is taken.
            for (Duration ttl = Duration.ofSeconds(1); lock == null; ttl = ttl.multipliedBy(2)) {
                try {
                    lock = Lock.acquire(own, "pause", "", ttl, LONG);
                } catch (TenureException error) {
                    assertEquals(Kind.LOST, error.kind());
                }
            }
            Lock held = lock;
            paused.signal("STOP");
            assertEquals(Loss.Kind.DEADLINE_PASSED, loss(held).cause().kind());
            paused.signal("CONT");
            try (Lock next = Lock.acquire(own, "pause", "", LONG, LONG)) {
                assertTrue(next.token() > held.token());
                fails(Kind.LOST, "deadline", () -> held.commit(put("late", "")));
            }
            held.close();
        }
    }

    @Test
    void aSessionLearnsOfARevokeFromItsRenewal() throws Exception {
        try (Session session = Session.open(cluster, "", Duration.ofSeconds(12))) {
            CompletableFuture<Loss> loss = new CompletableFuture<>();
            session.onLost(loss::complete);
            server.run("lease", "revoke", Long.toString(session.id()), "--reason", "drained");
            assertEquals(new Cause(Loss.Kind.REVOKED, "drained"), loss.get().cause());
        }
    }

    @Test
    void aWriteWithoutAnAnswerHasAnUnknownOutcome(@TempDir Path data) throws Exception {
        try (Server dying = Server.start(data); Cluster own = dying.connect()) {
            Lock lock = Lock.acquire(own, "unknown", "", LONG, LONG);
            dying.signal("KILL");
            fails(Kind.OUTCOME_UNKNOWN, "may have been applied", () -> lock.commit(put("unknown", "")));
        }
    }

    @Test
    void aLoginIsRefusedWhileAuthenticationIsDisabled() {
        try (Cluster early = Cluster.at(server.url).login("bob", "secret").timeout(LONG).build()) {
            fails(Kind.REFUSED, "authentication is not enabled", () -> Lock.acquire(early, "early", "", LONG, LONG));
        }
    }

    @Test
    void theDeadlineHasItsMargins() {
        assertEquals(7 + Duration.ofMillis(985).toNanos(), Session.deadline(7, 1000));
    }

    @Test
    void aLockOutlivesAMemberThatHangs(@TempDir Path data) throws Exception {
        List<String> peers = List.of(peer(), peer(), peer());
        String initial = "n0=" + peers.get(0) + ",n1=" + peers.get(1) + ",n2=" + peers.get(2);
        List<Server> members = new ArrayList<>();
        try {
            for (String peer : peers) {
                String name = "n" + members.size();
                members.add(new Server(data.resolve(name), "http", "--name", name, "--listen-peer-urls", peer,
                    "--initial-advertise-peer-urls", peer, "--initial-cluster", initial));
            }
            for (Server member : members) {
                member.ready();
            }
            try (Cluster all = Cluster.at(members.stream().map(member -> member.url).toArray(String[]::new)).timeout(LONG).build();
                Lock lock = Lock.acquire(all, "failover", "", Duration.ofSeconds(18), LONG)) {
                members.get(0).signal("STOP");
                awaitRenewal(lock);
                lock.commit(put("failover", "written"));
                members.get(1).run("lock", "break", "failover");
                assertEquals(Loss.Kind.BROKEN, loss(lock).cause().kind());
            }
        } finally {
            members.forEach(Server::close);
        }
    }

    @Test
    void worksWithTlsAndALogin(@TempDir Path data) throws Exception {
        Path certs = data.resolve("certs");
        server.run("cert", "init", "n1=127.0.0.1", "--client", "alice", "--dir", certs.toString());
        try (Server secure = new Server(data.resolve("data"), "https", "--listen-peer-urls=", "--cert-file", certs + "/n1.pem",
            "--key-file", certs + "/n1.key", "--trusted-ca-file", certs + "/ca.pem", "--bcrypt-cost", "4")) {
            secure.clientFlags.addAll(List.of("--cacert", certs + "/ca.pem", "--cert", certs + "/root.pem", "--key", certs + "/root.key"));
            secure.ready().run("user", "add", "root:secret", "--role", "root");
            secure.run("role", "add", "orders");
            secure.run("role", "grant-permission", "orders", "readwrite", "locks/orders", "--prefix");
            secure.run("user", "add", "bob:secret", "--role", "orders");
            secure.run("auth", "enable");
            String[] endpoints = {"https://127.0.0.1:" + Server.freePort(), secure.url};
            String password = "secret";

            SslContext tls = GrpcSslContexts.forClient()
                .trustManager(certs.resolve("ca.pem").toFile())
                .keyManager(certs.resolve("alice.pem").toFile(), certs.resolve("alice.key").toFile())
                .build();
            Cluster.Builder builder = Cluster.at(endpoints).tls(tls).login("bob", password);

            try (Cluster bob = builder.timeout(LONG).build()) {
                fails(Kind.DENIED, "readwrite", () -> Lock.acquire(bob, "locks/payroll", "", LONG, LONG));
                // This makes the tokens of both connections invalid.
                secure.run("auth", "disable");
                secure.run("auth", "enable");
                try (Lock lock = Lock.acquire(bob, "locks/orders", "", LONG, LONG)) {
                    fails(Kind.DENIED, "permission denied", () -> lock.commit(put("payroll", "")));
                    secure.run("lock", "break", "locks/orders", "--reason", "audit");
                    assertEquals(new Cause(Loss.Kind.BROKEN, "audit"), loss(lock).cause());
                }
            }
            try (Cluster wrong = builder.login("bob", "wrong").build()) {
                fails(Kind.DENIED, "password", () -> Session.open(wrong, "", LONG));
            }
        }
    }

    @Test
    void anUnreachableClusterIsNamed() {
        String url = peer();
        try (Cluster nowhere = Cluster.at(url).timeout(Duration.ofMillis(200)).build()) {
            fails(Kind.UNREACHABLE, url, () -> Lock.acquire(nowhere, "a", "", LONG, LONG));
        }
    }

    @Test
    void wrongArgumentsAreExplained() {
        rejects("at least one endpoint", () -> Cluster.at());
        rejects("http://HOST:PORT", () -> Cluster.at("127.0.0.1:2379"));
        rejects("tls()", () -> Cluster.at(server.url.replace("http", "https")).build());
        rejects("positive", () -> Cluster.at(server.url).timeout(Duration.ZERO));
        for (String name : List.of("", "a//b", "a/", "a\0")) {
            rejects("a name like", () -> acquire(name));
        }
        rejects("100 ms", () -> Session.open(cluster, "", Duration.ofMillis(99)));
        rejects("256 bytes", () -> Session.open(cluster, "x".repeat(257), LONG));
        rejects("negative", () -> Lock.acquire(cluster, "a", "", LONG, Duration.ofSeconds(-1)));
    }

    private static Lock acquire(String name) throws InterruptedException {
        return Lock.acquire(cluster, name, "java@test", LONG, LONG);
    }

    /** Returns when the new waiter is in the queue. */
    private static Future<Lock> enqueue(String name) throws Exception {
        long before = claims(name);
        Future<Lock> waiter = THREADS.submit(() -> acquire(name));
        await(() -> claims(name) > before);
        return waiter;
    }

    private static long claims(String name) throws Exception {
        return cluster.etcd().getKVClient().get(bytes(name + "/"), GetOption.builder().isPrefix(true).build()).get().getCount();
    }

    private static Loss loss(Lock lock) throws Exception {
        CompletableFuture<Loss> loss = new CompletableFuture<>();
        lock.onLost(loss::complete);
        return loss.get();
    }

    private static void awaitRenewal(Lock lock) throws Exception {
        Duration[] last = {lock.remaining()};
        await(() -> {
            assertTrue(lock.isHeld());
            Duration before = last[0];
            last[0] = lock.remaining();
            return last[0].compareTo(before) > 0;
        });
    }

    private static String peer() {
        return "http://127.0.0.1:" + Server.freePort();
    }

    private static Op put(String key, String value) {
        return Op.put(bytes(key), bytes(value), PutOption.DEFAULT);
    }

    private static ByteSequence bytes(String text) {
        return ByteSequence.from(text, UTF_8);
    }

    private static void fails(Kind kind, String text, Executable action) {
        TenureException error = assertThrows(TenureException.class, action);
        assertEquals(kind, error.kind(), error.getMessage());
        assertTrue(error.getMessage().contains(text), error.getMessage());
    }

    private static void rejects(String text, Executable action) {
        String message = assertThrows(IllegalArgumentException.class, action).getMessage();
        assertTrue(message.contains(text), message);
    }
}
