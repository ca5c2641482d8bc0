package io.tenure.spring.cache;

import static org.assertj.core.api.Assertions.assertThat;

import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.Id;
import jakarta.servlet.Filter;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.function.Consumer;
import org.hibernate.SessionFactory;
import org.hibernate.cfg.Configuration;
import org.junit.jupiter.api.Test;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.transaction.ConfigurableTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Others see no uncommitted value, and no old value after the commit. */
class CacheTransactionTest extends TwoInstances {
    @Entity(name = "Price")
    static class Price {
        @Id
        long id = 1;
        String label = "old";
    }

    private void assertNotCached() {
        elsewhere(() -> assertThat(second.cache("items").get(key)).isNull());
    }

    @Test
    void loadsAndPutsAppearOnlyAfterACommit() {
        for (Runnable call : List.<Runnable>of(
                () -> first.get(key, "new"), () -> first.bean().getOnce(key, () -> "new"), () -> first.bean().put(key, () -> "new"))) {
            chooseKey();
            first.transaction().executeWithoutResult(status -> {
                call.run();
                assertThat(first.get(key, "loaded")).isEqualTo("new");
                assertNotCached();
                status.setRollbackOnly();
            });
            assertNotCached();
            first.transaction().executeWithoutResult(status -> call.run());
            assertThat(second.get(key, "loaded")).isEqualTo("new");
        }
    }

    @Test
    void nothingIsCachedBetweenAnEvictionAndTheCommit() {
        for (Runnable change : List.<Runnable>of(() -> first.bean().evict(key), () -> first.bean().clear())) {
            second.get(key, "old");
            first.transaction().executeWithoutResult(status -> {
                change.run();
                elsewhere(() -> second.get(key, "old"));
                elsewhere(() -> second.bean().getOnce(key, () -> "old"));
                assertNotCached();
            });
            second.get(key, "new");
            assertThat(first.get(key, "loaded")).isEqualTo("new");
        }
    }

    @Test
    void aLoadFromAnOlderSnapshotIsDiscarded() {
        TransactionTemplate reading = first.transaction();
        reading.setReadOnly(true);
        reading.executeWithoutResult(status -> {
            elsewhere(() -> second.bean().evict(key));
            first.get(key, "old");
        });
        assertNotCached();
    }

    @Test
    void aLoadFromTheEntityManagerOfAnOlderRequestIsDiscarded() throws Exception {
        inRequest(entities -> {
            elsewhere(() -> second.bean().evict(key));
            first.get(key, "old");
        });
        assertNotCached();
    }

    @Test
    void aLoadIsDiscardedIfItsCallerHasUnsavedChanges() throws Exception {
        inRequest(entities -> {
            Price price = entities.find(Price.class, 1L);
            price.label = "unsaved";
            assertThat(first.bean().get(key, () -> price.label)).isEqualTo("unsaved");
            first.bean().getOnce(key, () -> price.label);
            assertNotCached();
            price.label = "old";
            first.bean().get(key, () -> price.label);
        });
        assertThat(second.get(key, "loaded")).isEqualTo("old");
    }

    private static SessionFactory openDatabase() {
        SessionFactory database = new Configuration().addAnnotatedClass(Price.class).setProperty("hibernate.hbm2ddl.auto", "create")
                .setProperty("hibernate.connection.url", "jdbc:h2:mem:" + UUID.randomUUID()).buildSessionFactory();
        database.inTransaction(session -> session.persist(new Price()));
        return database;
    }

    /** As with open-in-view. */
    private void inRequest(Consumer<EntityManager> handler) throws Exception {
        try (var database = openDatabase(); var entities = database.createEntityManager()) {
            TransactionSynchronizationManager.bindResource(database, new EntityManagerHolder(entities));
            try {
                Filter filter = first.context().getBean("tenureCacheFilter", Filter.class);
                filter.doFilter(null, null, (request, response) -> handler.accept(entities));
            } finally {
                TransactionSynchronizationManager.unbindResource(database);
            }
        }
    }

    @Test
    void aListenerStoresNoOldEntityAfterTheCommit() {
        // A random key could share its group with the unchanged one.
        key = "price";
        try (var database = openDatabase()) {
            EntityManager entities = SharedEntityManagerCreator.createSharedEntityManager(database);
            var manager = new JpaTransactionManager(database);
            first.context().getBean(ConfigurableTransactionManager.class).getTransactionExecutionListeners().forEach(manager::addListener);
            new TransactionTemplate(manager).executeWithoutResult(status -> {
                entities.find(Price.class, 1L);
                elsewhere(() -> {
                    database.inTransaction(session -> session.find(Price.class, 1L).label = "new");
                    first.bean().evict(key);
                });
                TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void afterCompletion(int outcome) {
                        first.bean().get(key, () -> entities.find(Price.class, 1L).label);
                        first.get("unchanged", "stored");
                    }
                });
            });
        }
        assertThat(second.get(key, "new")).isEqualTo("new");
        assertThat(second.get("unchanged", "loaded")).isEqualTo("stored");
    }

    @Test
    void aTransactionSeesTheEvictionsOfOthers() {
        first.transaction().executeWithoutResult(status -> {
            first.get(key, "old");
            elsewhere(() -> second.bean().evict(key));
            assertThat(first.get(key, "new")).isEqualTo("new");
        });
    }

    @Test
    void aRollbackToASavepointDiscardsThePut() {
        TransactionTemplate nested = first.transaction();
        nested.setPropagationBehavior(TransactionDefinition.PROPAGATION_NESTED);
        first.transaction().executeWithoutResult(outer -> nested.executeWithoutResult(inner -> {
            first.bean().put(key, () -> "undone");
            inner.setRollbackOnly();
        }));
        assertNotCached();
    }

    @Test
    void aDirectPutIsAlwaysStoredAtTheCommit() {
        first.transaction().executeWithoutResult(status -> {
            first.cache("items").clear();
            first.cache("items").put(key, "new");
            elsewhere(() -> second.bean().evict(key));
            assertThat(first.get(key, "loaded")).isEqualTo("new");
            assertNotCached();
        });
        assertThat(second.get(key, "loaded")).isEqualTo("new");
    }

    @Test
    void putIfAbsentWinsAtOnceAndARollbackUndoesIt() {
        for (boolean commits : List.of(false, true)) {
            first.transaction().executeWithoutResult(status -> {
                if (commits) {
                    first.bean().evict(key);
                } else {
                    status.setRollbackOnly();
                }
                assertThat(first.cache("items").putIfAbsent(key, "first")).isNull();
                elsewhere(() -> second.transaction().executeWithoutResult(
                        other -> assertThat(second.cache("items").putIfAbsent(key, "second").get()).isEqualTo("first")));
            });
            assertThat(second.cache("items").get(key, String.class)).isEqualTo(commits ? "first" : null);
        }
    }

    @Test
    void aValueThatChangesBetweenItsPutAndTheCommitIsNotStored() {
        List<String> entity = new ArrayList<>(List.of("version 1"));
        first.transaction().executeWithoutResult(status -> {
            first.bean().put(key, () -> entity);
            entity.set(0, "version 2");
            assertThat(first.get(key, "loaded")).isEqualTo("loaded");
        });
        assertNotCached();
    }

    @Test
    void syncDoesNotWaitForALongTransaction() {
        first.transaction().executeWithoutResult(status -> {
            first.bean().getOnce(key, () -> "uncommitted");
            elsewhere(() -> assertThat(second.bean().getOnce(key, () -> "own")).isEqualTo("own"));
        });
    }

    @Test
    void aWriterThatEndsAtItsCommitLeavesNoOldValue() {
        try (Instance failing = start(server)) {
            second.bean().get(key, overtakenBy(() -> failing.transaction().executeWithoutResult(status -> {
                failing.bean().evict(key);
                failing.client().close();
            })));
        }
        assertNotCached();
        eventually(() -> {
            second.get(key, "new");
            assertThat(first.cache("items").get(key, String.class)).isEqualTo("new");
        });
    }
}
