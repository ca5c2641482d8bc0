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
import org.hibernate.SessionEventListener;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.PersistenceContext;
import org.hibernate.engine.spi.SessionImplementor;

/**
 * Skips the reload of a large Hibernate session if nobody else has held the lock since its last one. Otherwise, a loop that takes a lock
 * for each of N loaded entities would read N * N rows.
 *
 * <p>This is right while no row of the session is older than the recorded reload. Later queries and later transactions read newer rows.
 * {@link StaleRowListener} discards the record after the events that can leave older ones.
 */
final class Reloads {
    private static final Log LOG = LogFactory.getLog(Reloads.class);
    /** Reloading this many rows costs about as much as asking the cluster. */
    private static final int SMALL_ROW_COUNT = 64;
    private static final int WARNING_ROW_COUNT = 10_000;
    private static final int WARNING_RELOAD_COUNT = 10;
    private static final AtomicBoolean HAS_WARNED_OF_COST = new AtomicBoolean();
    private static final Map<SessionImplementor, Reloads> BY_SESSION = Collections.synchronizedMap(new WeakHashMap<>());

    private LockHistory history = new LockHistory();
    private long reloadCount;
    private long totalRowCount;

    private Reloads() {}

    private static Reloads attachTo(SessionImplementor session) {
        Reloads reloads = new Reloads();
        session.addEventListeners(reloads.new StaleRowListener());
        return reloads;
    }

    static void runIfNeeded(SessionImplementor session, HeldLock held, Runnable reload) {
        int rowCount = estimateRowCount(session.getPersistenceContextInternal());
        if (rowCount <= SMALL_ROW_COUNT) {
            reload.run();
            return;
        }
        Reloads reloads = BY_SESSION.computeIfAbsent(session, Reloads::attachTo);
        // If a listener discards this history during the reload, the reload must not count.
        LockHistory history = reloads.history;
        if (!history.confirmNoOtherHolder(held)) {
            reload.run();
            history.recordRead(held);
            reloads.countReload(held, rowCount);
        }
    }

    private void forgetReload() {
        history = new LockHistory();
    }

    private void countReload(HeldLock held, int rowCount) {
        reloadCount++;
        totalRowCount += rowCount;
        if (reloadCount > WARNING_RELOAD_COUNT && totalRowCount > WARNING_ROW_COUNT && !HAS_WARNED_OF_COST.getAndSet(true)) {
            LOG.warn("@TenureLock has reloaded " + totalRowCount + " rows for one EntityManager, because they could be stale under locks "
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

    private final class StaleRowListener implements SessionEventListener {
        private static final long serialVersionUID = 1;

        /** A rollback undoes writes that the session may have read. */
        @Override
        public void transactionCompletion(boolean isCommitted) {
            if (!isCommitted) {
                forgetReload();
            }
        }

        /** An entry of the second-level cache or the query cache can have any age. */
        @Override
        public void cacheGetEnd(boolean isHit) {
            if (isHit) {
                forgetReload();
            }
        }
    }
}
