package io.tenure.spring.config;

import static java.util.Objects.requireNonNull;
import static org.assertj.core.api.Assertions.assertThat;

import jakarta.validation.constraints.Min;
import java.io.IOException;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.commons.logging.LogFactory;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringBootVersion;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.logging.LogLevel;
import org.springframework.boot.logging.LoggingSystem;
import org.springframework.cloud.autoconfigure.ConfigurationPropertiesRebinderAutoConfiguration;
import org.springframework.cloud.autoconfigure.RefreshAutoConfiguration;
import org.springframework.cloud.context.config.annotation.RefreshScope;
import org.springframework.cloud.context.refresh.ContextRefresher;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.context.event.GenericApplicationListener;
import org.springframework.util.Assert;
import org.springframework.validation.annotation.Validated;
import org.springframework.validation.beanvalidation.LocalValidatorFactoryBean;

/** How a running application follows the sets that it imports. */
class RefreshTest extends ImportFixture {
    private final BlockingQueue<TenureConfigChangedEvent> events = new LinkedBlockingQueue<>();
    private ConfigurableApplicationContext context;

    @Validated
    @ConfigurationProperties("shop")
    public static class Settings {
        @Min(1)
        private volatile int workers = 4;
        private final Map<String, Integer> prices = new HashMap<>();

        public int getWorkers() {
            return workers;
        }

        public void setWorkers(int workers) {
            this.workers = workers;
        }

        public Map<String, Integer> getPrices() {
            return prices;
        }
    }

    public static class Mail {
        private final Settings sender = new Settings();

        public Settings getSender() {
            return sender;
        }
    }

    @RefreshScope
    static class Pool {
        private final int size;

        Pool(@Value("${pool.size}") int size) {
            Assert.isTrue(size < 100, "the pool is too large");
            this.size = size;
        }

        public int size() {
            return size;
        }
    }

    @EnableConfigurationProperties(Settings.class)
    @Import({Pool.class, LocalValidatorFactoryBean.class})
    @ImportAutoConfiguration({RefreshAutoConfiguration.class, ConfigurationPropertiesRebinderAutoConfiguration.class})
    static class Shop {
        @Bean
        @ConfigurationProperties("mail")
        Mail mail() {
            Mail mail = new Mail();
            mail.getSender().setWorkers(7);
            mail.getSender().getPrices().put("letter", 1);
            return mail;
        }
    }

    @BeforeEach
    void startShop() throws IOException {
        tenure.config("common").put("a", 1);
        tenure.config("shop").put("pool.size", 1);
        context = start(Shop.class, "tenure:common,tenure:shop");
        context.addApplicationListener(GenericApplicationListener.forEventType(TenureConfigChangedEvent.class, events::add));
    }

    @AfterEach
    void stopShop() {
        context.close();
    }

    private TenureConfigChangedEvent nextEvent() throws InterruptedException {
        return requireNonNull(events.poll(1, TimeUnit.MINUTES), "no event has arrived");
    }

    @Test
    void beansFollowChangesAndRemovalsAlsoAfterAManualRefresh() throws InterruptedException {
        Settings settings = context.getBean(Settings.class);
        context.getBean(ContextRefresher.class).refresh();
        tenure.config("shop").patch(Map.of("pool.size", 2, "shop.workers", 8, "shop.prices.tea", 3, "logging.level.orders", "debug"));
        assertThat(nextEvent().getKeys()).containsExactly("logging.level.orders", "pool.size", "shop.prices.tea", "shop.workers");
        assertThat(context.getBean(Pool.class).size()).isEqualTo(2);
        assertThat(settings.getWorkers()).isEqualTo(8);
        assertThat(LogFactory.getLog("orders").isDebugEnabled()).isTrue();

        tenure.config("shop").publish(Map.of("pool.size", 2));
        assertThat(nextEvent().getSet()).isEqualTo("shop");
        assertThat(settings.getWorkers()).isEqualTo(4);
        assertThat(settings.getPrices()).isEmpty();
        assertThat(LogFactory.getLog("orders").isDebugEnabled()).isFalse();
    }

    @Test
    void anOverrideExpires() throws InterruptedException {
        server.run("config", "set", "shop", "pool.size", "9", "--for", "1h");
        nextEvent();
        assertThat(context.getBean(Pool.class).size()).isEqualTo(9);
        server.run("config", "set", "shop", "pool.size", "9", "--for", "1s");
        nextEvent();
        assertThat(context.getBean(Pool.class).size()).isEqualTo(1);
    }

    @Test
    void invalidVersionsKeepTheLastValues() throws InterruptedException {
        Map.of(Map.of("pool.size", 2, "shop.workers", "s3cret"), "shop.workers is not valid",
                Map.of("pool.size", 2, "shop.workers", 0), "shop.workers (Min)",
                Map.of("pool.size", 2, "logging.level.orders", "loud"), "the log levels",
                Map.of("pool.size", 1.5), "${pool.size}",
                Map.of("pool.size", 100, "shop.workers", 8), "Error creating bean").forEach((items, reason) -> {
                    tenure.config("shop").publish(items);
                    eventually(() -> assertThat(output()).contains(reason));
                    assertThat(context.getEnvironment().getProperty("pool.size")).isEqualTo("1");
                    assertThat(context.getBean(Pool.class).size()).isEqualTo(1);
                    assertThat(context.getBean(Settings.class).getWorkers()).isEqualTo(4);
                });
        assertThat(output()).doesNotContain("s3cret");
        assertThat(folder.resolve("copies/shop.json")).hasContent("{\"pool.size\":1}");
        tenure.config("common").put("a", 2);
        assertThat(nextEvent().getSet()).isEqualTo("common");
    }

    @Test
    void aRefusedVersionAppliesOnceAnotherSetCompletesIt() throws InterruptedException {
        tenure.config("shop").put("pool.size", "${usual}");
        eventually(() -> assertThat(output()).contains("keeping the last values"));
        tenure.config("common").put("usual", 7);
        nextEvent();
        assertThat(context.getBean(Pool.class).size()).isEqualTo(7);
    }

    private void override(String item, String value, String time) {
        server.run("config", "set", "shop", item, value, "--for", time);
    }

    @Test
    void overridesEndWhileAVersionIsRefused() throws InterruptedException {
        override("pool.size", "9", "1h");
        nextEvent();
        override("banner", "sale", "1h");
        nextEvent();
        tenure.config("shop").patch(Map.of("pool.size", 2, "shop.workers", "many"));
        override("pool.size", "9", "1s");
        assertThat(nextEvent().getKeys()).containsExactly("pool.size");
        assertThat(context.getBean(Pool.class).size()).isEqualTo(1);
        server.run("config", "rm", "shop", "banner", "--override");
        assertThat(nextEvent().getKeys()).containsExactly("banner");
        assertThat(folder.resolve("copies/shop.json")).hasContent("{\"pool.size\":1}");
        tenure.config("shop").put("shop.workers", 8);
        assertThat(nextEvent().getKeys()).containsExactly("pool.size", "shop.workers");
    }

    @Test
    void anOverrideThatHidesAnInvalidItemEnds() throws InterruptedException {
        override("pool.size", "9", "1h");
        nextEvent();
        tenure.config("shop").put("pool.size", "nine");
        eventually(() -> assertThat(output()).contains("will be invalid when its overrides end"));
        server.run("config", "rm", "shop", "pool.size", "--override");
        nextEvent();
        assertThat(context.getBean(Pool.class).size()).isEqualTo(1);
    }

    @Test
    void aBeanOfAFactoryMethodLosesRemovedItems() throws InterruptedException {
        tenure.config("common").patch(Map.of("mail.sender.workers", 9, "mail.sender.prices.parcel", 5));
        nextEvent();
        assertThat(context.getBean(Mail.class).getSender().getWorkers()).isEqualTo(9);
        tenure.config("common").publish(Map.of("a", 1));
        nextEvent();
        // Spring Cloud 5 resets each bean to the defaults of its constructor.
        Settings expected = SpringBootVersion.getVersion().startsWith("3.") ? new Shop().mail().getSender() : new Settings();
        assertThat(context.getBean(Mail.class).getSender()).usingRecursiveComparison().isEqualTo(expected);
    }

    @Test
    void loggersReturnToTheLevelsThatTheyHadWithoutProperties() throws InterruptedException {
        LoggingSystem system = context.getBean(LoggingSystem.class);
        Map<String, LogLevel> levels = Map.of("ROOT", LogLevel.WARN, "noisy", LogLevel.OFF, "org.hibernate.SQL", LogLevel.ERROR);
        levels.forEach(system::setLogLevel);
        try {
            tenure.config("common").put("logging.level", Map.of("root", "info", "noisy", "info", "sql", "info"));
            nextEvent();
            levels.keySet().forEach(name -> assertThat(system.getLoggerConfiguration(name).getConfiguredLevel()).isEqualTo(LogLevel.INFO));
            tenure.config("common").publish(Map.of("a", 1));
            nextEvent();
            levels.forEach((name, level) -> assertThat(system.getLoggerConfiguration(name).getConfiguredLevel()).isEqualTo(level));
        } finally {
            levels.keySet().forEach(name -> system.setLogLevel(name, LogLevel.INFO));
        }
    }
}
