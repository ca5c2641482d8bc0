package io.tenure.spring;

import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.InvalidArgumentException;
import jakarta.annotation.PostConstruct;
import jakarta.annotation.PreDestroy;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.InitializingBean;
import org.springframework.beans.factory.config.BeanDefinitionCustomizer;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.annotation.Bean;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.http.ResponseEntity;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.context.request.async.DeferredResult;
import org.springframework.web.servlet.mvc.method.annotation.SseEmitter;
import org.springframework.web.servlet.mvc.method.annotation.StreamingResponseBody;
import reactor.core.publisher.Mono;

/** An annotation that cannot work stops the start, and the error names its method. */
class InvalidAnnotationTest {
    static class Reactive {
        @TenureLock("a")
        Mono<String> work() {
            return Mono.empty();
        }
    }

    static class Unfinished {
        @TenureLock("a")
        Future<String> work() {
            return new CompletableFuture<>();
        }
    }

    static class Deferred {
        @TenureLock("a")
        DeferredResult<String> work() {
            return new DeferredResult<>();
        }
    }

    static class Emitting {
        @TenureLock("a")
        ResponseEntity<SseEmitter> work() {
            return ResponseEntity.ok(new SseEmitter());
        }
    }

    static class StreamingLater {
        @TenureLock("a")
        CompletableFuture<ResponseEntity<StreamingResponseBody>> work() {
            return new CompletableFuture<>();
        }
    }

    static class Plain {
        @TenureLock("a")
        public void work() {}
    }

    static class Closing implements AutoCloseable {
        @Override
        @TenureLock("a")
        public void close() {}
    }

    public static class Pool {
        @TenureLock("a")
        public void shutdown() {}
    }

    static class PoolFactory {
        @Bean
        Object pool() {
            return new Pool();
        }
    }

    @EnableTransactionManagement(order = 0)
    static class TransactionFirst {
        @TenureLock("a")
        @Transactional(isolation = Isolation.SERIALIZABLE)
        public void work() {}
    }

    static class Final {
        @TenureLock("a")
        final void work() {}
    }

    static class Starting {
        @PostConstruct
        @TenureLock("a")
        void work() {
            CurrentLock.get().check();
        }
    }

    static class Stopping {
        @PreDestroy
        @TenureLock("a")
        void work() {}
    }

    static class Initializing implements InitializingBean {
        @Override
        @TenureLock("a")
        public void afterPropertiesSet() {
            CurrentLock.get().check();
        }
    }

    static class Misspelled {
        @TenureLock("#{'a/' + #di}")
        void work(int id) {}
    }

    static class Bare {
        @TenureLock("a/#id")
        void work(int id) {}
    }

    static class Unclosed {
        @TenureLock("a/#{#id")
        void work(int id) {}
    }

    static class Vague {
        @TenureLock(value = "a", waitFor = "soon")
        void work() {}
    }

    static class Mixed {
        @TenureLock(value = "a", shared = true, permits = 2)
        void work() {}
    }

    static class Ephemeral {
        @TenureLock(value = "a", ephemeral = true)
        void work() {}
    }

    static class WithDeprecatedAttributes {
        @SuppressWarnings("deprecation")
        @TenureLock(value = "a", untilComplete = true, interruptAtRisk = true, interruptOnLoss = true)
        CompletableFuture<String> work() {
            return new CompletableFuture<>();
        }
    }

    static class Primitive {
        @TenureLock(value = "a", ifHeld = TenureLock.IfHeld.SKIP)
        int work() {
            return 1;
        }
    }

    @Test
    void refusesSignatures() {
        assertRefused(Reactive.class, "Mono");
        assertRefused(Unfinished.class, "return a CompletableFuture");
        assertRefused(Deferred.class, "DeferredResult");
        assertRefused(Emitting.class, "SseEmitter");
        assertRefused(StreamingLater.class, "StreamingResponseBody");
        assertRefused(TransactionFirst.class, "remove the order");
        assertRefused(Final.class, "final method");
        assertRefused(Primitive.class, "cannot return int");
    }

    @Test
    void refusesLifecycleMethodsBeforeTheyRun() {
        assertRefused(Starting.class, "without the lock");
        assertRefused(Stopping.class, "without the lock");
        assertRefused(Initializing.class, "afterPropertiesSet", "without the lock");
    }

    @Test
    void refusesTheLifecycleMethodsOfABeanDefinition() {
        assertRefused(Closing.class, "close", "without the lock");
        assertRefused(application().withUserConfiguration(PoolFactory.class), Pool.class.getName() + ".shutdown", "destroyMethod");
        List<BeanDefinitionCustomizer> definitions =
                List.of(bean -> bean.setInitMethodName("work"), bean -> bean.setDestroyMethodName("work"));
        for (BeanDefinitionCustomizer definition : definitions) {
            assertRefused(application().withBean(Plain.class, Plain::new, definition), "Plain.work", "without the lock");
        }
    }

    @Test
    void acceptsDeprecatedAttributesAndMethodsThatSpringDoesNotCall() {
        application().withUserConfiguration(WithDeprecatedAttributes.class, Pool.class)
                .withBean(Closing.class, Closing::new, bean -> bean.setDestroyMethodName(""))
                .run(context -> assertThat(context).hasNotFailed());
    }

    @Test
    void refusesAttributes() {
        assertRefused(Misspelled.class, "no parameter #di");
        assertRefused(Bare.class, "#{...}");
        assertRefused(Unclosed.class, "'}'");
        assertRefused(Vague.class, "soon");
        assertRefused(Mixed.class, "not both");
        assertRefused(Ephemeral.class, "needs permits");
    }

    private static void assertRefused(Class<?> bean, String reason) {
        assertRefused(bean, "work", reason);
    }

    private static void assertRefused(Class<?> bean, String method, String reason) {
        assertRefused(application().withUserConfiguration(bean), bean.getName() + "." + method, reason);
    }

    private static void assertRefused(ApplicationContextRunner application, String method, String reason) {
        application.run(context -> {
            assertThat(context).getFailure().hasMessageContainingAll(method, reason);
            assertThat(NestedExceptionUtils.getMostSpecificCause(context.getStartupFailure())).isInstanceOf(InvalidArgumentException.class);
        });
    }

    private static ApplicationContextRunner application() {
        return new ApplicationContextRunner().withUserConfiguration(TenureAutoConfiguration.class)
                .withPropertyValues("tenure.enabled=false");
    }
}
