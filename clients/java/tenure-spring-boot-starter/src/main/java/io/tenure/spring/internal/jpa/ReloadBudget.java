package io.tenure.spring.internal.jpa;

import java.lang.ref.WeakReference;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.WeakHashMap;
import org.hibernate.Hibernate;
import org.hibernate.engine.spi.PersistenceContext;
import org.hibernate.engine.spi.SessionImplementor;
import org.jspecify.annotations.Nullable;

/**
 * Limits the rows that {@link LoadedEntities} reads for one Hibernate session. Otherwise, a loop that takes a lock for each of N loaded
 * entities would read N * N rows. When the budget is used up, a reload is <i>partial</i>: it reads only the {@link RelatedEntities}.
 * {@link WriteCheck} protects the others.
 */
final class ReloadBudget {
    /** Every call may reload this many entities, which is one for each name of the largest lock. */
    static final int FREE_ROW_COUNT = 64;
    private static final int ROW_COUNT_MIN = 10_000;
    private static final int RELOAD_COUNT_MIN = 10;
    /** Each of these costs a query in every partial reload. */
    private static final int SHARED_ENTITY_COUNT_MAX = 8;
    private static final Map<SessionImplementor, ReloadBudget> BUDGETS = Collections.synchronizedMap(new WeakHashMap<>());

    private long spentRowCount;
    /** The references are weak, because entities refer to their session. */
    private final List<WeakReference<Object>> sharedEntities = new ArrayList<>();

    private ReloadBudget() {}

    static ReloadBudget of(SessionImplementor session) {
        return BUDGETS.computeIfAbsent(session, unused -> new ReloadBudget());
    }

    /** Pays for a full reload, or returns false. */
    boolean trySpend(PersistenceContext context) {
        long rowCount = estimateRowCount(context);
        if (rowCount <= FREE_ROW_COUNT) {
            return true;
        } else if (spentRowCount >= Math.max(ROW_COUNT_MIN, RELOAD_COUNT_MIN * rowCount)) {
            return false;
        }
        spentRowCount += rowCount;
        return true;
    }

    /** Does not scan a large session, because that would take quadratic time too. */
    private static int estimateRowCount(PersistenceContext context) {
        List<Integer> counts = new ArrayList<>(List.of(context.getNumberOfManagedEntities()));
        if (counts.get(0) <= FREE_ROW_COUNT) {
            context.forEachCollectionEntry((collection, entry) -> counts.add(loadedElements(collection).size()), false);
        }
        return Collections.max(counts);
    }

    /** Returns whether the value is a collection that partial reloads skip. */
    static boolean isLarge(@Nullable Object value) {
        return loadedElements(value).size() > FREE_ROW_COUNT;
    }

    /** Returns nothing unless the value is a loaded collection or map. */
    static Collection<?> loadedElements(@Nullable Object value) {
        if (!Hibernate.isInitialized(value)) {
            return List.of();
        } else if (value instanceof Map<?, ?> map) {
            return map.values();
        }
        return value instanceof Collection<?> elements ? elements : List.of();
    }

    /** Remembers the classes with the fewest entities. All steps of a loop probably use those, for example as a counter. */
    void findSharedEntities(Collection<List<Object>> entitiesByClass) {
        sharedEntities.clear();
        for (List<Object> entities : entitiesByClass.stream().sorted(Comparator.comparingInt(List::size)).toList()) {
            if (sharedEntities.size() + entities.size() <= SHARED_ENTITY_COUNT_MAX) {
                entities.forEach(entity -> sharedEntities.add(new WeakReference<>(entity)));
            }
        }
    }

    List<Object> sharedEntities() {
        return sharedEntities.stream().map(WeakReference::get).filter(Objects::nonNull).toList();
    }
}
