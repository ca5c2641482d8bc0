package io.tenure.spring.internal.jpa;

import java.util.Collection;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.function.Supplier;
import org.hibernate.SessionEventListener;
import org.hibernate.engine.spi.SessionImplementor;
import org.springframework.util.function.SingletonSupplier;

/** Remembers which entities the last reload of a session has skipped, because it was {@linkplain ReloadBudget partial}. */
final class SkippedEntities {
    private static final SkippedEntities NONE = new SkippedEntities(Set::of, List.of());
    private static final Map<SessionImplementor, SkippedEntities> BY_SESSION = Collections.synchronizedMap(new WeakHashMap<>());

    /** The set is built on demand, because a loop in one transaction may flush only once. */
    private final SingletonSupplier<Set<Object>> loaded;
    private final Set<Object> reloaded = Collections.newSetFromMap(new IdentityHashMap<>());

    private SkippedEntities(Supplier<Set<Object>> loaded, Collection<List<Object>> reloadedByClass) {
        this.loaded = SingletonSupplier.of(loaded);
        reloadedByClass.forEach(reloaded::addAll);
    }

    static SkippedEntities of(SessionImplementor session) {
        return BY_SESSION.getOrDefault(session, NONE);
    }

    static void recordFullReload(SessionImplementor session) {
        BY_SESSION.replace(session, NONE);
    }

    @SuppressWarnings("serial") // Spring does not serialize sessions.
    static void recordPartialReload(SessionImplementor session, Collection<List<Object>> reloadedByClass) {
        Map.Entry<Object, ?>[] entries = session.getPersistenceContextInternal().reentrantSafeEntityEntries();
        if (BY_SESSION.put(session, new SkippedEntities(() -> keys(entries), reloadedByClass)) == null) {
            // The weak key is not enough, because entities refer to their session.
            session.addEventListeners(new SessionEventListener() {
                @Override
                public void end() {
                    BY_SESSION.remove(session);
                }
            });
        }
    }

    private static Set<Object> keys(Map.Entry<Object, ?>[] entries) {
        Set<Object> keys = Collections.newSetFromMap(new IdentityHashMap<>(entries.length));
        for (Map.Entry<Object, ?> entry : entries) {
            keys.add(entry.getKey());
        }
        return keys;
    }

    boolean mayHaveStaleFields(Object entity) {
        return !reloaded.contains(entity) && loaded.obtain().contains(entity);
    }

    /** A partial reload skips large collections, even if it reads their owner. */
    boolean mayHaveStaleCollections(Object entity) {
        return loaded.obtain().contains(entity);
    }
}
