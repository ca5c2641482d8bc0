package io.tenure.spring.internal.jpa;

import io.tenure.HeldLock;
import io.tenure.TenureException;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.hibernate.CacheMode;
import org.hibernate.Hibernate;
import org.hibernate.Session;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.PersistenceContext;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.Status;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.resource.transaction.spi.TransactionStatus;
import org.springframework.dao.OptimisticLockingFailureException;
import org.springframework.util.ClassUtils;

/**
 * Brings the entities of the calling thread up to date, when a method with {@code @TenureLock} has acquired its lock. With open-in-view or
 * an open transaction, Hibernate would otherwise reuse what it read before the previous holder's commit.
 *
 * <p>{@code clear} would detach the entities, and {@code refresh} would discard their pending changes. So a temporary session reads a
 * <i>copy</i> of each entity, and {@link EntityMerge} applies the differences in place. Nothing is written to the database.
 */
public final class LoadedEntities {
    private static final boolean IS_SUPPORTED = ClassUtils.hasMethod(SessionImplementor.class, "getTenantIdentifierValue");

    private LoadedEntities() {}

    /** Throws an {@link OptimisticLockingFailureException} if a pending change would overwrite someone else's change. */
    public static void reload(HeldLock held, String caller) {
        for (SessionImplementor session : Sessions.ofThread()) {
            if (session.getPersistenceContextInternal().getNumberOfManagedEntities() == 0 || !canReload(session)) {
                continue;
            }
            if (!IS_SUPPORTED) {
                throw new TenureException(caller + " cannot reload the entities from before the lock; "
                        + "use Hibernate 6.4 or later, or set reloadEntities = false if the lock protects no entities");
            }
            Reloads.runIfNeeded(session, held, () -> reloadAll(session));
        }
    }

    private static void reloadAll(SessionImplementor session) {
        Map<EntityPersister, List<Object>> entities = reloadable(session.getPersistenceContextInternal());
        if (entities.isEmpty()) {
            return;
        }
        // The session itself loads the targets of new associations.
        CacheMode cacheMode = session.getCacheMode();
        session.setCacheMode(CacheMode.IGNORE);
        try {
            apply(session, Sessions.withTemporary(session, copies -> compareWithDatabase(new Values(session), copies, entities)));
        } finally {
            session.setCacheMode(cacheMode);
        }
    }

    private static void apply(SessionImplementor session, List<EntityMerge> merges) {
        try {
            merges.forEach(EntityMerge::check);
        } catch (OptimisticLockingFailureException e) {
            if (session.isTransactionInProgress()) {
                session.markForRollbackOnly();
            }
            throw e;
        }
        // Sets hash their elements, so the fields of all entities come first.
        merges.forEach(EntityMerge::applyToFields);
        merges.forEach(EntityMerge::applyToCollections);
        merges.forEach(EntityMerge::callPostLoad);
    }

    /** Entity listeners must not use their session. A failed transaction saves nothing, and the database may refuse its queries. */
    private static boolean canReload(SessionImplementor session) {
        PersistenceContext context = session.getPersistenceContextInternal();
        boolean isInListener = context.isFlushing() || context.getCascadeLevel() > 0 || !context.isLoadFinished();
        return !isInListener && session.accessTransaction().getStatus() != TransactionStatus.MARKED_ROLLBACK;
    }

    /** Omits entities whose insertion or deletion is pending, and those that an earlier reload did not find. */
    @SuppressWarnings("ReferenceEquality") // A new entity can have the ID of a deleted one.
    private static Map<EntityPersister, List<Object>> reloadable(PersistenceContext context) {
        Map<EntityPersister, List<Object>> entities = new LinkedHashMap<>();
        for (Map.Entry<Object, EntityEntry> managed : context.reentrantSafeEntityEntries()) {
            Object entity = managed.getKey();
            EntityEntry entry = managed.getValue();
            // Hibernate does not track changes to a read-only entity, so a reload would undo them. Another transaction may save them.
            Status tracked = entry.getPersister().isMutable() ? Status.MANAGED : Status.READ_ONLY;
            boolean isStored = entry.isExistsInDatabase() && entry.getStatus() == tracked;
            if (isStored && Hibernate.isInitialized(entity) && context.getEntity(entry.getEntityKey()) == entity) {
                entities.computeIfAbsent(entry.getPersister(), persister -> new ArrayList<>()).add(entity);
            }
        }
        return entities;
    }

    private static List<EntityMerge> compareWithDatabase(Values values, Session copies, Map<EntityPersister, List<Object>> entities) {
        PersistenceContext context = values.session().getPersistenceContextInternal();
        List<EntityMerge> merges = new ArrayList<>();
        entities.forEach((persister, group) -> {
            // This loads the copies in batches, so that `findCopy` needs no query. Hibernate 7 ignores the session's cache mode here.
            List<Object> ids = group.stream().map(context::getEntry).map(Sessions::copyId).toList();
            copies.byMultipleIds(persister.getEntityName()).with(CacheMode.IGNORE).multiLoad(ids);
            for (Object entity : group) {
                Object copy = Sessions.findCopy(copies, context.getEntry(entity));
                merges.add(new EntityMerge(values, entity, (SessionImplementor) copies, copy));
            }
        });
        return merges;
    }
}
