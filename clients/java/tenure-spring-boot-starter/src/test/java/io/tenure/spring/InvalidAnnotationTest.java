package io.tenure.spring;

import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.InvalidArgumentException;
import jakarta.annotation.PostConstruct;
import jakarta.annotation.PreDestroy;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.InitializingBean;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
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
        CompletableFuture<String> work() {
            return new CompletableFuture<>();
        }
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

    static class WithoutFuture {
        @TenureLock(value = "a", untilComplete = true)
        void work() {}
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
        assertRefused(Unfinished.class, "@Async");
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
    void refusesAttributes() {
        assertRefused(Misspelled.class, "no parameter #di");
        assertRefused(Bare.class, "#{...}");
        assertRefused(Unclosed.class, "'}'");
        assertRefused(Vague.class, "soon");
        assertRefused(Mixed.class, "not both");
        assertRefused(Ephemeral.class, "needs permits");
        assertRefused(WithoutFuture.class, "CompletableFuture");
    }

    private static void assertRefused(Class<?> bean, String reason) {
        assertRefused(bean, "work", reason);
    }

    private static void assertRefused(Class<?> bean, String method, String reason) {
        new ApplicationContextRunner().withUserConfiguration(bean, TenureAutoConfiguration.class).withPropertyValues("tenure.enabled=false")
                .run(context -> assertThat(context).getFailure().rootCause().isInstanceOf(InvalidArgumentException.class)
                        .hasMessageContainingAll(bean.getName() + "." + method, reason));
    }
}
