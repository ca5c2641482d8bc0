package io.tenure;

import static io.tenure.support.Waiting.TIMEOUT;
import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.resultOf;
import static java.time.Duration.ofMillis;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.support.Jvm;
import io.tenure.support.Proxy;
import java.io.File;
import java.lang.reflect.Method;
import java.net.URL;
import java.net.URLClassLoader;
import java.time.Duration;
import java.util.Arrays;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.Semaphore;
import java.util.logging.Logger;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.ResourceLock;
import org.junit.jupiter.api.parallel.Resources;

/** What only a JVM of its own can show: the first session, the threads, and the common pool. */
class NewJvmTest extends ServerFixture {
    @Test
    void theFirstSessionIsHeldEvenIfConnectingTakesLongerThanItsTtl() throws Exception {
        Jvm.run(FirstSession.class, server.endpoint(), SHORT.toString(), SHORT.toString());
    }

    @Test
    @Tag("long")
    @ResourceLock(Resources.GLOBAL) // Beside other tests, a new JVM can wait longer than this TTL for a core.
    void theFirstSessionOf250MillisecondsIsHeld() throws Exception {
        Jvm.run(FirstSession.class, server.endpoint(), "PT0.25S", "PT0S");
    }

    @Test
    void blockedCallbacksLogsAndCommonPoolDelayNoRenewal() throws Exception {
        Jvm.run(AllBlocked.class, server.endpoint());
    }

    @Test
    void threadsAreFewDaemonsThatEndWithTheClient() throws Exception {
        ProcessBuilder command = Jvm.command(Threads.class);
        command.environment().put("TENURE_ENDPOINTS", server.endpoint());
        assertThat(Jvm.run(command)).doesNotContain("SEVERE", "Exception");
    }

    @Test
    void theClassLoaderMayBeClosedRightAfterTheClient() throws Exception {
        assertThat(Jvm.run(Undeployment.class, server.endpoint())).doesNotContain("NoClassDefFoundError");
    }

    /** Loads and unloads the library as a servlet container does. */
    static final class Undeployment {
        private Undeployment() {}

        public static void main(String[] arguments) throws Exception {
            String[] paths = System.getProperty("java.class.path").split(File.pathSeparator, -1);
            URL[] urls = new URL[paths.length];
            for (int i = 0; i < paths.length; i++) {
                urls[i] = new File(paths[i]).toURI().toURL();
            }
            eventually(() -> {});
            Set<Thread> before = Thread.getAllStackTraces().keySet();
            try (URLClassLoader loader = new URLClassLoader(urls, ClassLoader.getSystemClassLoader().getParent())) {
                Method run = loader.loadClass(Undeployment.class.getName()).getDeclaredMethod("run", String.class);
                run.setAccessible(true);
                run.invoke(null, arguments[0]);
            }
            eventually(() -> assertThat(Threads.threadsBesides(before)).isEmpty());
        }

        static void run(String endpoint) throws InterruptedException {
            try (Tenure client = Tenure.builder().endpoints(endpoint).sessionTtl(LONG).requestTimeout(TIMEOUT).build()) {
                client.lock("undeployment").acquire().close();
            }
        }
    }

    /** Takes the endpoint, the TTL, and how long the network is silent at first. */
    static final class FirstSession {
        private FirstSession() {}

        public static void main(String[] arguments) throws Exception {
            try (Proxy slow = Proxy.to(arguments[0])) {
                slow.silence();
                Tenure client = Tenure.builder().endpoints(slow.endpoint()).sessionTtl(Duration.parse(arguments[1])).build();
                CompletableFuture<HeldLock> call = client.lock("first").acquireAsync();
                Thread.sleep(Duration.parse(arguments[2]).toMillis());
                slow.restore();
                HeldLock held = resultOf(call);
                long connectionCount = client.metric(Metric.CONNECTIONS_OPENED);
                awaitRenewals(client, 6);
                held.close();
                assertThat(client.metric(Metric.LEASES_LOST)).isZero();
                assertThat(connectionCount).as("the connections before the first renewal").isGreaterThanOrEqualTo(2);
            }
        }
    }

    /** Never closes its client, which must not keep the JVM alive. */
    static final class AllBlocked {
        private AllBlocked() {}

        public static void main(String[] arguments) throws Exception {
            Semaphore never = new Semaphore(0);
            int poolSize = ForkJoinPool.getCommonPoolParallelism();
            for (int i = 0; i < poolSize; i++) {
                ForkJoinPool.commonPool().execute(never::acquireUninterruptibly);
            }
            Tenure client = Tenure.builder().endpoints(arguments[0]).sessionTtl(SHORT).requestTimeout(TIMEOUT).build();
            Logger.getLogger("io.tenure").setFilter(entry -> {
                never.acquireUninterruptibly();
                return false;
            });
            for (int i = 0; i < 8; i++) {
                client.lock("brief").expireAfter(ofMillis(1)).acquire().onLost(loss -> never.acquireUninterruptibly());
            }
            eventually(() -> assertThat(never.getQueueLength()).as("pool, callbacks and log").isEqualTo(poolSize + 8 + 1));
            HeldLock held = resultOf(client.lock("blocked").acquireAsync());
            awaitRenewals(client, 6);
            held.close();
        }
    }

    /** Takes its endpoint from the environment. */
    static final class Threads {
        private Threads() {}

        public static void main(String[] arguments) throws Exception {
            eventually(() -> {});
            Set<Thread> before = Thread.getAllStackTraces().keySet();
            // This one is closed while it connects. gRPC would report a leaked channel when it opens the next one.
            Tenure.builder().build().close();
            eventually(() -> assertThat(threadsBesides(before)).isEmpty());
            System.gc();

            try (Tenure client = Tenure.builder().sessionTtl(LONG).requestTimeout(TIMEOUT).closeTimeout(Duration.ZERO).build()) {
                CompletableFuture<?>[] locks = new CompletableFuture<?>[1000];
                Arrays.setAll(locks, i -> client.lock("threads/" + i).acquireAsync().thenAccept(held -> held.onLost(loss -> {})));
                resultOf(CompletableFuture.allOf(locks));
                assertThat(threadsBesides(before)).allMatch(Thread::isDaemon);
                eventually(() -> assertThat(threadsBesides(before)).extracting(Thread::getName).containsExactly("tenure-io"));
                assertThat(client.metric(Metric.LOCKS_HELD)).isEqualTo(1000);
            }
            eventually(() -> assertThat(threadsBesides(before)).isEmpty());
        }

        private static Set<Thread> threadsBesides(Set<Thread> known) {
            return Thread.getAllStackTraces().keySet().stream().filter(thread -> !known.contains(thread)).collect(Collectors.toSet());
        }
    }
}
