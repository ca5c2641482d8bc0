package io.tenure.spring.cache;

import static org.assertj.core.api.Assertions.assertThat;

import jakarta.servlet.Filter;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Others see no uncommitted value, and no old value after the commit. */
class CacheTransactionTest extends TwoInstances {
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
        first.context().getBean("tenureCacheFilter", Filter.class).doFilter(null, null, (request, response) -> {
            second.bean().evict(key);
            TransactionSynchronizationManager.bindResource(this, new EntityManagerHolder(null));
            first.get(key, "old");
            TransactionSynchronizationManager.unbindResource(this);
        });
        assertNotCached();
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
    void aTransactionChangesOnlyItsCopyOfAValue() {
        first.get(key, new ArrayList<>(List.of("a")));
        first.transaction().executeWithoutResult(status -> ((List<?>) first.get(key, null)).clear());
        assertThat(first.get(key, null)).isEqualTo(List.of("a"));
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
