package io.tenure.spring.internal.jpa;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Stream;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.hibernate.CacheMode;
import org.hibernate.Filter;
import org.hibernate.FlushMode;
import org.hibernate.Hibernate;
import org.hibernate.Session;
import org.hibernate.SessionFactory;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.PersistenceContext;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.Status;
import org.hibernate.internal.FilterImpl;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.resource.transaction.spi.TransactionStatus;
import org.springframework.dao.OptimisticLockingFailureException;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/**
 * Brings the entities of the calling thread up to date, when a method with {@code @TenureLock} has acquired its lock. With open-in-view or
 * an open transaction, Hibernate would otherwise reuse what it read before the previous holder's commit.
 *
 * <p>{@code clear} would detach the entities, and {@code refresh} would discard their pending changes. So a temporary session reads a
 * <i>copy</i> of each entity, and {@link EntityMerge} applies the differences in place. Nothing is written to the database.
 */
public final class LoadedEntities {
    private static final Log LOG = LogFactory.getLog(LoadedEntities.class);
    private static final boolean IS_SUPPORTED = ClassUtils.hasMethod(SessionImplementor.class, "getTenantIdentifierValue");
    private static final AtomicBoolean HAS_WARNED = new AtomicBoolean();

    private LoadedEntities() {}

    /** Throws an {@link OptimisticLockingFailureException} if a pending change would overwrite someone else's change. */
    public static void reload(List<String> lockNames, List<?> arguments) {
        for (Object resource : List.copyOf(TransactionSynchronizationManager.getResourceMap().values())) {
            if (resource instanceof EntityManagerHolder holder && holder.getEntityManager().isOpen()
                    && holder.getEntityManager().getDelegate() instanceof SessionImplementor session && canReload(session)) {
                reload(session, lockNames, arguments);
            }
        }
    }

    private static void reload(SessionImplementor session, List<String> lockNames, List<?> arguments) {
        PersistenceContext context = session.getPersistenceContextInternal();
        if (context.getNumberOfManagedEntities() == 0) {
            return;
        } else if (!IS_SUPPORTED) {
            warnOnce("@TenureLock cannot reload entities from before the lock, so updates can be lost; use Hibernate 6.4 or later");
            return;
        }
        ReloadBudget budget = ReloadBudget.of(session);
        boolean isPartial = !budget.trySpend(context);
        Map<EntityPersister, List<Object>> entities;
        if (isPartial) {
            warnOnce("@TenureLock is called in a loop with many loaded entities, so it reloads only those related to the call, such as "
                    + lockNames + "; pass the entities or their IDs to the method, or clear the EntityManager after each step");
            entities = reloadable(context, RelatedEntities.find(session, lockNames, arguments, budget.sharedEntities()));
        } else {
            entities = reloadable(context, Stream.of(context.reentrantSafeEntityEntries()).map(Map.Entry::getKey).toList());
            budget.findSharedEntities(entities.values());
        }
        if (!entities.isEmpty()) {
            Values values = new Values(session, isPartial);
            apply(session, session.doReturningWork(connection -> compareWithDatabase(values, connection, entities)));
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

    private static void warnOnce(String message) {
        if (!HAS_WARNED.getAndSet(true)) {
            LOG.warn(message);
        }
    }

    /** Entity listeners must not use their session. A failed transaction saves nothing, and the database may refuse its queries. */
    private static boolean canReload(SessionImplementor session) {
        PersistenceContext context = session.getPersistenceContextInternal();
        boolean isInListener = context.isFlushing() || context.getCascadeLevel() > 0 || !context.isLoadFinished();
        return !isInListener && session.accessTransaction().getStatus() != TransactionStatus.MARKED_ROLLBACK;
    }

    /** Omits entities whose insertion or deletion is pending, and those that an earlier reload did not find. */
    @SuppressWarnings("ReferenceEquality") // A new entity can have the ID of a deleted one.
    private static Map<EntityPersister, List<Object>> reloadable(PersistenceContext context, List<Object> managed) {
        Map<EntityPersister, List<Object>> entities = new LinkedHashMap<>();
        for (Object entity : managed) {
            EntityEntry entry = context.getEntry(entity);
            // Hibernate does not track changes to a read-only entity, so a reload would undo them. Another transaction may save them.
            Status tracked = entry.getPersister().isMutable() ? Status.MANAGED : Status.READ_ONLY;
            boolean isStored = entry.isExistsInDatabase() && entry.getStatus() == tracked;
            if (isStored && Hibernate.isInitialized(entity) && context.getEntity(entry.getEntityKey()) == entity) {
                entities.computeIfAbsent(entry.getPersister(), persister -> new ArrayList<>()).add(entity);
            }
        }
        return entities;
    }

    /** Uses the session's connection, which sees its uncommitted writes. Waiting for a second connection could exhaust the pool. */
    private static List<EntityMerge> compareWithDatabase(
            Values values, Connection connection, Map<EntityPersister, List<Object>> entities) throws SQLException {
        SessionImplementor session = values.session();
        boolean isAutoCommit = connection.getAutoCommit();
        if (isAutoCommit) {
            // PostgreSQL reads large objects only in a transaction.
            connection.setAutoCommit(false);
        }
        try (Session copies = openTemporarySession(session, connection)) {
            List<EntityMerge> merges = new ArrayList<>();
            entities.forEach((persister, group) -> {
                List<Object> ids = group.stream().map(entity -> session.getPersistenceContextInternal().getEntry(entity).getId())
                        .map(id -> persister.getIdentifierType().deepCopy(id, session.getFactory())).toList();
                Map<String, Object> hints = new HashMap<>();
                if (values.isPartial()) {
                    // Eager associations could load all entities of the loop again.
                    hints.put("jakarta.persistence.fetchgraph", copies.createEntityGraph(persister.getMappedClass()));
                } else {
                    // This loads the copies in batches, so that `find` needs no query.
                    copies.byMultipleIds(persister.getEntityName()).multiLoad(ids);
                }
                for (int i = 0; i < ids.size(); i++) {
                    Object copy = Hibernate.unproxy(copies.find(persister.getMappedClass(), ids.get(i), hints));
                    merges.add(new EntityMerge(values, group.get(i), (SessionImplementor) copies, copy));
                }
            });
            return merges;
        } finally {
            if (isAutoCommit) {
                connection.setAutoCommit(true);
            }
        }
    }

    private static Session openTemporarySession(SessionImplementor session, Connection connection) {
        SessionFactory factory = session.getFactory();
        Session copies = factory.withOptions().connection(connection).tenantIdentifier(session.getTenantIdentifierValue())
                .autoJoinTransactions(false).flushMode(FlushMode.MANUAL).openSession();
        copies.setCacheMode(CacheMode.IGNORE);
        Map<String, Filter> filters = session.getLoadQueryInfluencers().getEnabledFilters();
        factory.getDefinedFilterNames().forEach(copies::disableFilter);
        filters.forEach((name, original) -> {
            Filter filter = copies.enableFilter(name);
            ((FilterImpl) original).getParameters().forEach((parameter, value) -> {
                if (value instanceof Collection<?> values) {
                    filter.setParameterList(parameter, values);
                } else {
                    filter.setParameter(parameter, value);
                }
            });
        });
        return copies;
    }
}
