package io.tenure.spring;

import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.InvalidArgumentException;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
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
    void refusesAttributes() {
        assertRefused(Misspelled.class, "no parameter #di");
        assertRefused(Bare.class, "#{...}");
        assertRefused(Unclosed.class, "'}'");
        assertRefused(Vague.class, "soon");
        assertRefused(Mixed.class, "not both");
    }

    private static void assertRefused(Class<?> bean, String reason) {
        new ApplicationContextRunner().withUserConfiguration(bean, TenureAutoConfiguration.class).withPropertyValues("tenure.enabled=false")
                .run(context -> assertThat(context).getFailure().rootCause().isInstanceOf(InvalidArgumentException.class)
                        .hasMessageContainingAll(bean.getName() + ".work", reason));
    }
}
