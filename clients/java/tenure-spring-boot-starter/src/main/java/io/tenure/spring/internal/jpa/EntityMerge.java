package io.tenure.spring.internal.jpa;

import static java.util.Objects.requireNonNull;
import static org.hibernate.bytecode.enhance.spi.LazyPropertyInitializer.UNFETCHED_PROPERTY;

import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Stream;
import org.hibernate.LockMode;
import org.hibernate.bytecode.enhance.spi.LazyPropertyInitializer;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.event.spi.EventType;
import org.hibernate.event.spi.PostLoadEvent;
import org.hibernate.event.spi.PostLoadEventListener;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.property.access.internal.PropertyAccessStrategyBackRefImpl;
import org.hibernate.type.Type;
import org.jspecify.annotations.Nullable;
import org.springframework.dao.OptimisticLockingFailureException;
import org.springframework.orm.ObjectOptimisticLockingFailureException;

/** Updates one managed entity from a copy that {@link LoadedEntities} has just read. {@link FieldMerge} defines the terms. */
final class EntityMerge {
    private final Values values;
    private final SessionImplementor session;
    private final Object entity;
    private final EntityEntry entry;
    private final EntityPersister persister;
    /** By their position in Hibernate's arrays of values. */
    private final Map<Integer, FieldMerge> fields = new LinkedHashMap<>();
    private final List<CollectionMerge> collections;
    private final boolean isDeleted;
    private final boolean isStale;

    /** Reads all that it needs from the session of the copies. The copy is null if the row was deleted. */
    EntityMerge(Values values, Object entity, SessionImplementor copies, @Nullable Object copy) {
        this.values = values;
        session = values.session();
        this.entity = entity;
        entry = session.getPersistenceContextInternal().getEntry(entity);
        persister = entry.getPersister();
        isDeleted = copy == null;
        Object[] current = persister.getValues(entity);
        Object[] loaded = loadedValues(session, entity);
        Object[] stored = copy == null ? loaded : loadedValues(copies, copy);
        for (int i = 0; i < current.length; i++) {
            if (isKnown(loaded[i]) && isKnown(current[i])) {
                String name = persister.getPropertyNames()[i];
                Object value = isKnown(stored[i]) ? stored[i]
                        : ((LazyPropertyInitializer) persister).initializeLazyProperty(name, copy, copies);
                fields.put(i, new FieldMerge(values, name, persister.getPropertyTypes()[i], loaded[i], current[i], value));
            }
        }
        collections = leaves().flatMap(CollectionMerge::of).toList();
        isStale = leaves().anyMatch(FieldMerge::isStale) || collections.stream().anyMatch(CollectionMerge::isStale);
    }

    /** Hibernate keeps no loaded values for an immutable entity. */
    private Object[] loadedValues(SessionImplementor owner, Object instance) {
        Object[] loaded = owner.getPersistenceContextInternal().getEntry(instance).getLoadedState();
        return loaded != null ? loaded : persister.getValues(instance);
    }

    /** Hibernate has placeholders for lazy fields, and for foreign keys that no field maps. */
    private static boolean isKnown(@Nullable Object value) {
        return !UNFETCHED_PROPERTY.equals(value) && !PropertyAccessStrategyBackRefImpl.UNKNOWN.equals(value);
    }

    private Stream<FieldMerge> leaves() {
        return fields.values().stream().flatMap(FieldMerge::leaves);
    }

    /** Throws if the merge would lose a change. It changes nothing. */
    void check() {
        if (!isStale && !isDeleted) {
            return;
        }
        boolean isPending = leaves().anyMatch(FieldMerge::isPending) || collections.stream().anyMatch(CollectionMerge::isPending);
        if (isPending && (isDeleted || hasNewVersion())) {
            throw conflict(isDeleted ? "deleted" : "changed");
        }
        Optional<String> field = Stream.concat(leaves().filter(FieldMerge::hasConflict).map(FieldMerge::name),
                collections.stream().filter(CollectionMerge::hasConflict).map(collection -> collection.name)).findFirst();
        if (field.isPresent()) {
            throw conflict("changed the field " + field.get() + " of");
        }
    }

    private OptimisticLockingFailureException conflict(String action) {
        String message = "someone else has " + action + " " + entry.getEntityName() + " " + entry.getId()
                + ", and @TenureLock cannot merge this with the state from before the lock; load and change the entity under the lock";
        return new ObjectOptimisticLockingFailureException(entry.getEntityName(), entry.getId(), message, null);
    }

    private boolean hasNewVersion() {
        return persister.isVersioned()
                && requireNonNull(fields.get(persister.getVersionMapping().getVersionAttribute().getStateArrayPosition())).isStale();
    }

    void applyToFields() {
        if (isDeleted) {
            // `find` no longer returns the entity. Unlike after `detach`, a later change fails at the flush, instead of being ignored.
            session.getPersistenceContextInternal().removeEntityHolder(entry.getEntityKey());
            return;
        }
        Object[] loaded = entry.getLoadedState();
        fields.forEach((position, field) -> {
            if (field.isStale()) {
                if (loaded != null) {
                    loaded[position] = field.newLoaded();
                }
                persister.setValue(entity, position, field.newCurrent());
            }
        });
        if (hasNewVersion() && persister.isMutable()) {
            // This is the only way to set the version. It also records a row lock, which the session does not have.
            LockMode mode = entry.getLockMode();
            entry.postUpdate(entity, loaded, persister.getVersion(entity));
            entry.setLockMode(mode);
        }
    }

    void applyToCollections() {
        collections.forEach(CollectionMerge::apply);
    }

    /** Lets {@code @PostLoad} recompute transient fields. It gets the stored values, because it may decode a field in place. */
    void callPostLoad() {
        if (!isStale || isDeleted) {
            return;
        }
        Object[] merged = persister.getValues(entity);
        Object[] loaded = loadedValues(session, entity);
        Type[] types = persister.getPropertyTypes();
        List<Integer> pending = fields.keySet().stream().filter(i -> !values.areSame(types[i], loaded[i], merged[i])).toList();
        pending.forEach(i -> persister.setValue(entity, i, values.deepCopy(types[i], loaded[i])));
        try {
            PostLoadEvent event = new PostLoadEvent(session.asEventSource()).setEntity(entity).setId(entry.getId()).setPersister(persister);
            session.getFactory().getEventEngine().getListenerRegistry().getEventListenerGroup(EventType.POST_LOAD)
                    .fireEventOnEachListener(event, PostLoadEventListener::onPostLoad);
        } finally {
            pending.forEach(i -> persister.setValue(entity, i, merged[i]));
        }
    }
}
