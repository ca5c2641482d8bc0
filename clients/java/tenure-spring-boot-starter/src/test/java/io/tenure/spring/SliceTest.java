package io.tenure.spring;

import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.Tenure;
import io.tenure.testing.TenureServer;
import java.lang.reflect.Proxy;
import java.util.List;
import java.util.function.Supplier;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.boot.test.autoconfigure.OverrideAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.ContextConfiguration;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;
import org.springframework.test.context.TestContext;
import org.springframework.test.context.TestContextManager;
import org.springframework.test.context.TestPropertySource;

/** Slice tests lock if they have a server, and still run without one. */
class SliceTest {
    @AutoClose
    private static final TenureServer SERVER = TenureServer.start();

    static class Orders implements Supplier<Boolean> {
        @Override
        @TenureLock("orders")
        public Boolean get() {
            try {
                return CurrentLock.get().isHeld();
            } catch (IllegalStateException e) {
                return false;
            }
        }
    }

    /** Has the annotation that all slices share, because {@code @WebMvcTest} has different packages in Boot 3 and 4. */
    @OverrideAutoConfiguration(enabled = false)
    @ContextConfiguration(classes = Orders.class)
    static class Slice {}

    static class WithServer extends Slice {
        @DynamicPropertySource
        static void endpoints(DynamicPropertyRegistry properties) {
            properties.add("tenure.endpoints", SERVER::endpoint);
            properties.add("tenure.request-timeout", () -> "60s");
        }
    }

    static class WithStoppedServer extends Slice {
        @DynamicPropertySource
        static void endpoints(DynamicPropertyRegistry properties) {
            try (TenureServer stopped = TenureServer.start()) {
                properties.add("tenure.endpoints", stopped::endpoint);
            }
        }
    }

    @TestPropertySource(properties = "tenure.endpoints=${ONLY_IN_PRODUCTION}")
    static class WithPlaceholder extends Slice {}

    @ContextConfiguration(classes = WithClient.class)
    static class WithClient extends Slice {
        @Bean
        Tenure own() {
            return Applications.client(SERVER);
        }
    }

    @ContextConfiguration(classes = WithMock.class)
    static class WithMock extends Slice {
        @Bean
        Tenure mock() {
            return (Tenure) Proxy.newProxyInstance(getClass().getClassLoader(), new Class<?>[] {Tenure.class},
                    (proxy, method, arguments) -> method.getDeclaringClass() == Object.class ? method.invoke(this, arguments) : null);
        }
    }

    @ImportAutoConfiguration(TenureAutoConfiguration.class)
    @ContextConfiguration(classes = WithOwnImport.class)
    static class WithOwnImport extends WithServer {}

    private static boolean locks(Class<?> test) {
        TestContext context = new TestContextManager(test).getTestContext();
        try {
            return context.getApplicationContext().getBean(Supplier.class).get().equals(true);
        } finally {
            context.markApplicationContextDirty(DirtiesContext.HierarchyMode.EXHAUSTIVE);
        }
    }

    @Test
    void locksWithAServer() {
        assertThat(List.of(WithServer.class, WithClient.class, WithOwnImport.class)).allMatch(SliceTest::locks);
    }

    @Test
    void runsWithoutAServer() {
        assertThat(List.of(Slice.class, WithStoppedServer.class, WithPlaceholder.class, WithMock.class)).noneMatch(SliceTest::locks);
    }
}
