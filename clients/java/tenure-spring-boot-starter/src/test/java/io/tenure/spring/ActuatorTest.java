package io.tenure.spring;

import static org.assertj.core.api.Assertions.assertThat;

import io.micrometer.core.instrument.MeterRegistry;
import io.tenure.HeldLock;
import io.tenure.Metric;
import io.tenure.Tenure;
import io.tenure.spring.integration.TenureLockRegistry;
import io.tenure.spring.shedlock.TenureLockProvider;
import io.tenure.testing.TenureServer;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.expression.spel.standard.SpelExpressionParser;

/** Boot's actuator finds the health indicator and the meters. */
class ActuatorTest {
    @AutoClose
    private final TenureServer server = TenureServer.start();

    @EnableAutoConfiguration
    static class Everything {}

    /** The types differ between the versions of Boot. */
    private static String read(Object bean, String expression) {
        return new SpelExpressionParser().parseExpression(expression).getValue(bean, String.class);
    }

    @Test
    void reportsHealthAndMetrics() {
        new ApplicationContextRunner().withUserConfiguration(Everything.class)
                .withPropertyValues("tenure.endpoints=" + server.endpoint(), "tenure.request-timeout=60s", "tenure.session-ttl=5m")
                .run(context -> {
                    HeldLock held = context.getBean(Tenure.class).lock("a").acquire();
                    assertThat(read(context.getBean("healthEndpoint"), "healthForPath('tenure').status.code")).isEqualTo("UP");
                    MeterRegistry meters = context.getBean(MeterRegistry.class);
                    assertThat(meters.get("tenure.client.locks.held").gauge().value()).isEqualTo(1);
                    assertThat(meters.get("tenure.client.locks.acquired").functionTimer().count()).isEqualTo(1);
                    // The timer has two figures.
                    assertThat(meters.getMeters()).filteredOn(meter -> meter.getId().getName().startsWith("tenure."))
                            .hasSize(Metric.values().length - 1);
                    assertThat(context).hasSingleBean(TenureLockRegistry.class).hasSingleBean(TenureLockProvider.class);
                    held.close();
                });
    }

    @Test
    void startsButIsDownWhileTheClusterHangs() {
        server.pause();
        Applications.on(server).withPropertyValues("tenure.request-timeout=200ms").run(context -> assertThat(
                read(context.getBean("tenureHealthIndicator"), "health().toString()")).startsWith("DOWN").contains("UnavailableException"));
    }

    @Test
    void theIndicatorCanBeDisabled() {
        Applications.on(server).withPropertyValues("management.health.tenure.enabled=false")
                .run(context -> assertThat(context).doesNotHaveBean("tenureHealthIndicator"));
    }
}
