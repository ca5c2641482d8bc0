package io.tenure.spring.internal.jpa;

import io.tenure.HeldLock;
import io.tenure.internal.locks.LockHistory;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.WeakHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.PersistenceContext;
import org.hibernate.engine.spi.SessionImplementor;

/**
 * Skips the reload of a large Hibernate session if nobody else has held the lock since its last one. Otherwise, a loop that takes a lock
 * for each of N loaded entities would read N * N rows.
 */
final class Reloads {
    private static final Log LOG = LogFactory.getLog(Reloads.class);
    /** Reloading this many rows costs about as much as asking the cluster. */
    private static final int SMALL_ROW_COUNT = 64;
    private static final int WARNING_ROW_COUNT = 10_000;
    private static final int WARNING_RELOAD_COUNT = 10;
    private static final AtomicBoolean HAS_WARNED = new AtomicBoolean();
    private static final Map<SessionImplementor, Reloads> BY_SESSION = Collections.synchronizedMap(new WeakHashMap<>());

    private final LockHistory history = new LockHistory();
    private boolean wasInTransaction;
    private long reloadCount;
    private long totalRowCount;

    private Reloads() {}

    static void runIfNeeded(SessionImplementor session, HeldLock held, Runnable reload) {
        int rowCount = estimateRowCount(session.getPersistenceContextInternal());
        if (rowCount <= SMALL_ROW_COUNT) {
            reload.run();
            return;
        }
        Reloads reloads = BY_SESSION.computeIfAbsent(session, unused -> new Reloads());
        boolean isInTransaction = session.isTransactionInProgress();
        // With REPEATABLE READ, a reload in a transaction has read a snapshot from before its lock.
        boolean mayHaveOldSnapshot = reloads.wasInTransaction && !isInTransaction;
        if (mayHaveOldSnapshot || !reloads.history.confirmNoOtherHolder(held)) {
            reload.run();
            reloads.recordReload(held, rowCount, isInTransaction);
        }
    }

    private void recordReload(HeldLock held, int rowCount, boolean isInTransaction) {
        history.recordRead(held);
        wasInTransaction = isInTransaction;
        reloadCount++;
        totalRowCount += rowCount;
        if (reloadCount > WARNING_RELOAD_COUNT && totalRowCount > WARNING_ROW_COUNT && !HAS_WARNED.getAndSet(true)) {
            LOG.warn("@TenureLock has reloaded " + totalRowCount + " rows for one EntityManager, because others may have held its locks, "
                    + "such as " + held.name() + "; loop over IDs, load entities under the lock, "
                    + "and flush and clear the EntityManager after each step");
        }
    }

    /** Does not scan a large session, because that would take quadratic time too. */
    private static int estimateRowCount(PersistenceContext context) {
        List<Integer> counts = new ArrayList<>(List.of(context.getNumberOfManagedEntities()));
        if (counts.get(0) <= SMALL_ROW_COUNT) {
            context.forEachCollectionEntry((collection, entry) -> counts.add(loadedSize(collection)), false);
        }
        return Collections.max(counts);
    }

    private static int loadedSize(PersistentCollection<?> collection) {
        if (!collection.wasInitialized()) {
            return 0;
        } else if (collection instanceof Map<?, ?> map) {
            return map.size();
        }
        return collection instanceof Collection<?> elements ? elements.size() : 0;
    }
}
