package io.tenure.spring;

import io.tenure.HeldLock;
import io.tenure.Tenure;
import io.tenure.spring.actuator.TenureActuatorAutoConfiguration;
import io.tenure.spring.integration.TenureIntegrationAutoConfiguration;
import io.tenure.spring.shedlock.TenureShedLockAutoConfiguration;
import io.tenure.testing.TenureServer;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import org.awaitility.Awaitility;
import org.awaitility.core.ConditionFactory;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.ssl.SslAutoConfiguration;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;

/** What the tests of the starter share. */
final class Applications {
    private Applications() {}

    /** Registers the beans of a test before those of the starter, as Boot does. */
    static ApplicationContextRunner on(TenureServer server, Class<?>... beans) {
        return new ApplicationContextRunner()
                .withUserConfiguration(beans)
                .withConfiguration(AutoConfigurations.of(TenureAutoConfiguration.class, TenureIntegrationAutoConfiguration.class,
                        TenureShedLockAutoConfiguration.class, TenureActuatorAutoConfiguration.class, SslAutoConfiguration.class))
                .withPropertyValues("tenure.endpoints=" + server.endpoint(), "tenure.request-timeout=60s", "tenure.session-ttl=5m");
    }

    static Tenure client(TenureServer server) {
        return Tenure.builder().endpoints(server.endpoint())
                .requestTimeout(Duration.ofMinutes(1)).sessionTtl(Duration.ofMinutes(5)).build();
    }

    static ConditionFactory eventually() {
        return Awaitility.await().pollInSameThread().dontCatchUncaughtExceptions().atMost(Duration.ofMinutes(1));
    }

    /** Breaks a lock, and waits until its client knows. An interrupt does not end the wait. */
    static void lose(TenureServer server, HeldLock held) {
        CompletableFuture.runAsync(() -> {
            server.run("lock", "break", held.name());
            eventually().until(() -> !held.isHeld());
        }, task -> new Thread(task).start()).join();
    }
}
