package io.tenure.lock4j;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatCode;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.baomidou.lock.LockInfo;
import com.baomidou.lock.LockTemplate;
import com.baomidou.lock.annotation.Lock4j;
import com.baomidou.lock.exception.LockFailureException;
import io.tenure.HeldLock;
import io.tenure.InvalidArgumentException;
import io.tenure.LeaseFilter;
import io.tenure.Tenure;
import io.tenure.testing.TenureServer;
import java.io.IOException;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.zip.ZipEntry;
import java.util.zip.ZipOutputStream;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;

/** The executor under the annotation and the template of lock4j. */
class Lock4jTest {
    @AutoClose
    private static final TenureServer SERVER = TenureServer.start();

    @AutoClose
    private final Tenure other = Tenure.builder().endpoints(SERVER.endpoint())
            .requestTimeout(Duration.ofMinutes(1)).sessionTtl(Duration.ofMinutes(5)).build();

    private final ApplicationContextRunner application = new ApplicationContextRunner().withUserConfiguration(Shop.class, Orders.class)
            .withPropertyValues("tenure.endpoints=" + SERVER.endpoint(), "tenure.request-timeout=60s", "tenure.session-ttl=5m");

    @EnableAutoConfiguration
    static class Shop {}

    static class Orders {
        @Lock4j(name = "orders", keys = "#id", acquireTimeout = 0)
        public void pay(int id, Runnable work) {
            work.run();
        }

        @Lock4j(name = "once", expire = 200, autoRelease = false)
        public void submit() {}

        @Lock4j(name = "form", expire = 600_000, acquireTimeout = 0, autoRelease = false)
        public void post(Runnable work) {
            work.run();
        }
    }

    @Test
    void aKeptLockRefusesADuplicateOnTheSameThread() {
        application.run(context -> {
            Orders orders = context.getBean(Orders.class);
            orders.post(() -> orders.pay(18, () -> orders.pay(18, () -> {})));
            other.lock("lock4j:orders#18").tryAcquire().close();
            assertThatThrownBy(() -> orders.post(() -> {})).isInstanceOf(LockFailureException.class);
        });
    }

    @Test
    void theAnnotationExcludesOthersAndReenters() {
        application.withPropertyValues("spring.application.name=shop").run(context -> {
            Orders orders = context.getBean(Orders.class);
            orders.pay(17, () -> {
                orders.pay(17, () -> {});
                assertThat(other.lock("lock4j:orders#17").tryAcquire()).isNull();
                assertThat(other.leases(LeaseFilter.live().resource("lock4j:orders#17")).get(0).holder()).startsWith("shop@");
            });
            try (HeldLock rival = other.lock("lock4j:orders#17").tryAcquire()) {
                assertThat(rival).isNotNull();
                assertThatThrownBy(() -> orders.pay(17, () -> {})).isInstanceOf(LockFailureException.class);
            }
        });
    }

    @Test
    void onlyAPositiveExpireEndsALock() {
        application.withPropertyValues("lock4j.expire=1").run(context -> {
            LockTemplate template = context.getBean(LockTemplate.class);
            LockInfo renewed = template.lock("renewed");
            context.getBean(Orders.class).submit();
            other.lock("lock4j:once#").acquire(Duration.ofMinutes(1)).close();
            assertThat(template.releaseLock(renewed)).isTrue();
        });
    }

    @Test
    void aLateOrForeignReleaseChangesNothing() throws InterruptedException {
        TenureLockExecutor executor = new TenureLockExecutor(other);
        HeldLock expired = executor.acquire("late", "", 100, 0);
        other.lock("late").acquire(Duration.ofMinutes(1)).close();
        HeldLock next = executor.acquire("late", "", -1, 0);
        assertThat(executor.releaseLock("late", "", expired)).isFalse();
        assertThat(CompletableFuture.supplyAsync(() -> executor.releaseLock("late", "", next), task -> new Thread(task).start()).join())
                .isFalse();
        assertThat(executor.releaseLock("late", "", next)).isTrue();
    }

    @Test
    void reportsALossAndKeepsAnInterrupt() {
        TenureLockExecutor executor = new TenureLockExecutor(other);
        HeldLock held = executor.acquire("broken", "", -1, 0);
        SERVER.run("lock", "break", "broken");
        assertThat(executor.releaseLock("broken", "", held)).isFalse();
        Thread.currentThread().interrupt();
        assertThatThrownBy(() -> executor.acquire("broken", "", -1, 0)).hasCauseInstanceOf(InterruptedException.class);
        assertThat(Thread.interrupted()).isTrue();
    }

    /** The bean does not depend on the client. It stands for a scheduler that waits for its tasks. */
    @Test
    void theClientIsClosedAfterTheBeansOfTheApplication() {
        CompletableFuture<Runnable> lastTask = new CompletableFuture<>();
        AtomicBoolean wasHeld = new AtomicBoolean();
        ApplicationContextRunner hasty = application.withPropertyValues("tenure.close-timeout=50ms");
        hasty.withBean(DisposableBean.class, () -> () -> lastTask.join().run()).run(context -> {
            Orders orders = context.getBean(Orders.class);
            lastTask.complete(() -> orders.pay(19, () -> wasHeld.set(other.lock("lock4j:orders#19").tryAcquire() == null)));
            context.getBean(LockTemplate.class).lock("forgotten");
        });
        assertThat(wasHeld).isTrue();
        assertThat(other.lock("forgotten").tryAcquire()).as("a lock that was not released").isNull();
    }

    @Test
    void usesTheClientOfTheApplication() {
        application.withBean("own", Tenure.class, SERVER::client).run(context -> assertThat(context).hasSingleBean(Tenure.class));
    }

    @Test
    void refusesWrongSettings() {
        for (String setting : Arrays.asList("tenure.endpoints=", "tenure.user=a", "tenure.ssl.bundle=a", "tenure.ssl.key-file=a")) {
            application.withPropertyValues(setting).run(context -> assertThat(context).getFailure().rootCause()
                    .isInstanceOf(InvalidArgumentException.class).hasMessageContaining(setting.substring(0, setting.indexOf('='))));
        }
    }

    @Test
    void aReentryExtendsTheTimeAndNeverShortensIt() {
        TenureLockExecutor executor = new TenureLockExecutor(other);
        HeldLock held = executor.acquire("extended", "", 60_000, 0);
        for (long expire : new long[] {240_000, 1}) {
            assertThat(executor.releaseLock("extended", "", executor.acquire("extended", "", expire, 0))).isTrue();
            assertThat(held.remaining()).isGreaterThan(Duration.ofMinutes(1));
        }
        assertThat(executor.releaseLock("extended", "", held)).isTrue();
    }

    @Test
    void aShutdownWaitsForAMethodBeforeItDestroysBeans() {
        List<String> events = new CopyOnWriteArrayList<>();
        application.withBean(DisposableBean.class, () -> () -> events.add("destroyed")).run(context -> {
            Orders orders = context.getBean(Orders.class);
            CountDownLatch started = new CountDownLatch(1);
            Executor newThread = task -> new Thread(task).start();
            CompletableFuture<Void> call = CompletableFuture.runAsync(() -> orders.pay(20, () -> {
                started.countDown();
                assertThatCode(() -> Thread.sleep(500)).doesNotThrowAnyException();
                orders.pay(20, () -> events.add("cleaned up"));
            }), newThread);
            started.await();
            context.close();
            call.get();
        });
        assertThat(events).containsExactly("cleaned up", "destroyed");
    }

    @Test
    void readsCertificatesFromAJar(@TempDir Path folder) throws IOException {
        String certs = folder + "/certs/";
        SERVER.run("cert", "init", "n1=127.0.0.1", "--client", "shop", "--dir", certs);
        Path jar = folder.resolve("shop.jar");
        try (ZipOutputStream entries = new ZipOutputStream(Files.newOutputStream(jar))) {
            for (String name : Arrays.asList("ca.pem", "shop.pem")) {
                entries.putNextEntry(new ZipEntry("tls/" + name));
                Files.copy(Paths.get(certs, name), entries);
            }
        }
        try (URLClassLoader loader = new URLClassLoader(new URL[] {jar.toUri().toURL()}, getClass().getClassLoader());
                TenureServer secured = TenureServer.start("--listen-client-urls=https://127.0.0.1:0", "--cert-file=" + certs + "n1.pem",
                        "--key-file=" + certs + "n1.key", "--trusted-ca-file=" + certs + "ca.pem")) {
            application.withPropertyValues("tenure.endpoints=" + secured.endpoint()).withClassLoader(loader)
                    // Only the thread keeps the loader, because Spring 5 cannot define its proxies again for another one.
                    .withInitializer(context -> context.setClassLoader(getClass().getClassLoader()))
                    .withPropertyValues("tenure.ssl.ca-file=classpath:tls/ca.pem", "tenure.ssl.cert-file=classpath:/tls/shop.pem",
                            "tenure.ssl.key-file=file:" + certs + "shop.key")
                    .run(context -> context.getBean(Tenure.class).ping());
        }
    }
}
