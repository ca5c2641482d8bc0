package io.tenure.spring.internal.jpa;

import jakarta.persistence.OptimisticLockException;
import java.util.Collections;
import java.util.Optional;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.function.BiFunction;
import org.hibernate.LockMode;
import org.hibernate.collection.spi.PersistentCollection;
import org.hibernate.engine.spi.CollectionEntry;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.event.service.spi.EventListenerRegistry;
import org.hibernate.event.spi.EventType;
import org.hibernate.persister.collection.AbstractCollectionPersister;
import org.hibernate.persister.collection.CollectionPersister;
import org.jspecify.annotations.Nullable;

/** Compares {@link SkippedEntities} with the database just before Hibernate writes them. It fails a flush that would lose an update. */
final class WriteCheck {
    private static final Set<SessionFactoryImplementor> FACTORIES = Collections.newSetFromMap(new WeakHashMap<>());

    private WriteCheck() {}

    /** A listener of the session would not do, because it cannot tell whether the flush before a query writes anything. */
    static synchronized void install(SessionFactoryImplementor factory) {
        if (!FACTORIES.add(factory)) {
            return;
        }
        EventListenerRegistry listeners = factory.getEventEngine().getListenerRegistry();
        listeners.getEventListenerGroup(EventType.PRE_UPDATE).appendListener(event -> checkRow(event.getEntity()));
        listeners.getEventListenerGroup(EventType.PRE_DELETE).appendListener(event -> checkRow(event.getEntity()));
        listeners.getEventListenerGroup(EventType.PRE_COLLECTION_UPDATE)
                .appendListener(event -> checkCollection(event.getAffectedOwnerOrNull(), event.getCollection(), false));
        listeners.getEventListenerGroup(EventType.PRE_COLLECTION_REMOVE)
                .appendListener(event -> checkCollection(event.getAffectedOwnerOrNull(), event.getCollection(), true));
    }

    /** Returns false, which lets Hibernate write. The events' {@code getSession} is not binary compatible between Hibernate 6 and 7. */
    private static boolean checkRow(@Nullable Object entity) {
        for (SessionImplementor session : Sessions.ofThread()) {
            if (entity != null && SkippedEntities.of(session).mayHaveStaleFields(entity)) {
                EntityEntry entry = session.getPersistenceContextInternal().getEntry(entity);
                // Nobody else can change a row that this transaction has written.
                if (entry != null && entry.getLockMode() != LockMode.WRITE) {
                    Values values = new Values(session, true);
                    compare(session, entity, (copies, copy) -> EntityMerge.findOverwrittenField(values, entity, copies, copy));
                }
            }
        }
        return false;
    }

    private static void checkCollection(@Nullable Object owner, @Nullable PersistentCollection<?> collection, boolean isRemoved) {
        if (owner == null || collection == null || !collection.wasInitialized()) {
            return;
        }
        for (SessionImplementor session : Sessions.ofThread()) {
            CollectionEntry entry = session.getPersistenceContextInternal().getCollectionEntry(collection);
            if (entry != null && entry.getLoadedPersister() instanceof AbstractCollectionPersister persister
                    && canOverwrite(persister, collection, isRemoved) && SkippedEntities.of(session).mayHaveStaleCollections(owner)) {
                String name = persister.getRole().substring(persister.getOwnerEntityPersister().getEntityName().length() + 1);
                compare(session, owner, (copies, copy) -> {
                    FieldMerge field = new FieldMerge(new Values(session, true), name, persister.getCollectionType(), collection,
                            isRemoved ? null : collection, persister.getOwnerEntityPersister().getPropertyValue(copy, name));
                    return CollectionMerge.of(field).filter(CollectionMerge::wouldOverwrite).map(merge -> name).findFirst();
                });
            }
        }
    }

    /** Hibernate adds and removes the entities of most associations one by one, unless none is left. */
    private static boolean canOverwrite(CollectionPersister persister, PersistentCollection<?> collection, boolean isRemoved) {
        boolean writesOnlyChanges = !persister.hasIndex()
                && (persister.isOneToMany() || (persister.isManyToMany() && collection instanceof Set));
        return !persister.isInverse() && (isRemoved || collection.empty() || !writesOnlyChanges);
    }

    /** Hibernate itself reports a deleted row. */
    private static void compare(
            SessionImplementor session, Object entity, BiFunction<SessionImplementor, Object, Optional<String>> findOverwrittenField) {
        EntityEntry entry = session.getPersistenceContextInternal().getEntry(entity);
        Optional<String> field = Sessions.withTemporary(session, copies -> Optional.ofNullable(Sessions.findCopy(copies, entry, true))
                .flatMap(copy -> findOverwrittenField.apply(copies, copy)));
        if (field.isPresent()) {
            // Spring translates this to an OptimisticLockingFailureException. Its own exceptions would be wrapped at the commit.
            throw new OptimisticLockException("the field " + field.get() + " of " + entry.getEntityName() + " " + entry.getId()
                    + " has changed in the database, and @TenureLock did not reload it in this long loop; "
                    + "retry, or pass the entity or its ID to the method");
        }
    }
}
