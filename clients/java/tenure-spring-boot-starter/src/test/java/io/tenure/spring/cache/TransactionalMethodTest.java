package io.tenure.spring.cache;

import static io.tenure.spring.cache.TwoInstances.start;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.spring.cache.TwoInstances.Instance;
import io.tenure.testing.TenureServer;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.CachePut;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.core.Ordered;
import org.springframework.transaction.ConfigurableTransactionManager;
import org.springframework.transaction.ReactiveTransaction;
import org.springframework.transaction.ReactiveTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.TransactionManager;
import org.springframework.transaction.annotation.AnnotationTransactionAttributeSource;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.interceptor.TransactionInterceptor;
import org.springframework.transaction.interceptor.TransactionalProxy;
import org.springframework.transaction.reactive.TransactionalOperator;
import reactor.core.publisher.Mono;

/** Methods with both a transaction and a cache annotation, in each order of Spring's advice. Reactive transactions are refused. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
class TransactionalMethodTest {
    private final TenureServer server = TenureServer.start();

    interface Prices {
        @Transactional
        @Cacheable("prices")
        String find(String item);

        @Transactional
        @CacheEvict("prices")
        void delete(String item);

        @Transactional
        @CachePut(cacheNames = "prices", key = "#result")
        String save(String item);
    }

    static class Database implements Prices {
        @Override
        public String find(String item) {
            return "loaded";
        }

        @Override
        public void delete(String item) {}

        @Override
        public String save(String item) {
            return item;
        }
    }

    @EnableCaching
    static class Caching {}

    @EnableTransactionManagement
    static class Transactions {}

    @Import({Caching.class, Transactions.class, Database.class})
    static class CachingFirst {}

    @Import({Transactions.class, Caching.class, Database.class})
    static class TransactionsFirst {}

    @EnableTransactionManagement(order = Ordered.LOWEST_PRECEDENCE - 1)
    @Import(Database.class)
    static class OwnOrder {}

    /** Builds the bean as Spring Data does. */
    @Import(Transactions.class)
    static class Repository {
        @Bean
        Prices prices(TransactionManager manager) {
            ProxyFactory factory = new ProxyFactory(new Database());
            factory.addInterface(TransactionalProxy.class);
            factory.addAdvice(new TransactionInterceptor(manager, new AnnotationTransactionAttributeSource()));
            return (Prices) factory.getProxy();
        }
    }

    static class ReactiveManager implements ReactiveTransactionManager {
        @Override
        public Mono<ReactiveTransaction> getReactiveTransaction(TransactionDefinition definition) {
            return Mono.empty();
        }

        @Override
        public Mono<Void> commit(ReactiveTransaction transaction) {
            return Mono.empty();
        }

        @Override
        public Mono<Void> rollback(ReactiveTransaction transaction) {
            return Mono.empty();
        }
    }

    /** Has the beans that Boot creates for R2DBC. */
    @Import({Transactions.class, ReactiveManager.class})
    static class Reactive {
        @Bean
        TransactionalOperator operator(ReactiveTransactionManager manager) {
            return TransactionalOperator.create(manager);
        }
    }

    static class Annotated {
        @Transactional
        public Mono<Void> order() {
            return Mono.empty();
        }
    }

    record Injected(TransactionalOperator operator) {}

    @AfterAll
    void stop() {
        server.close();
    }

    private static Consumer<AnnotationConfigApplicationContext> with(Class<?>... beans) {
        return context -> context.register(beans);
    }

    @ParameterizedTest
    @ValueSource(classes = {CachingFirst.class, TransactionsFirst.class, OwnOrder.class, Repository.class})
    void changesComeBeforeTheCommitAndHitsNeedNoTransaction(Class<?> configuration) {
        try (Instance shop = start(server, with(configuration))) {
            Prices prices = shop.context().getBean(Prices.class);
            List<Integer> entriesAtCommits = new ArrayList<>();
            shop.context().getBean(ConfigurableTransactionManager.class).addListener(new TransactionExecutionListener() {
                @Override
                public void beforeCommit(TransactionExecution transaction) {
                    entriesAtCommits.add(shop.client().list("/spring-caches/shop/values/").size());
                }
            });
            shop.cache("prices").put("tea", "old");
            prices.delete("tea");
            shop.cache("prices").put("tea", "old");
            prices.save("tea");
            assertThat(entriesAtCommits).containsExactly(0, 0);
            assertThat(prices.find("tea")).isEqualTo("tea");
            assertThat(entriesAtCommits).hasSize(configuration == OwnOrder.class ? 3 : 2);
        }
    }

    @Test
    void reactiveTransactionsAreRefusedOnlyIfTheApplicationUsesThem() {
        start(server, with(Reactive.class)).close();
        assertThatThrownBy(() -> start(server, with(Reactive.class, Annotated.class)))
                .hasMessageContainingAll("Bodies.", "Annotated.order", "Remove the annotation");
        assertThatThrownBy(() -> start(server, with(Reactive.class, Injected.class))).hasMessageContainingAll("Bodies.", "Injected");
    }
}
