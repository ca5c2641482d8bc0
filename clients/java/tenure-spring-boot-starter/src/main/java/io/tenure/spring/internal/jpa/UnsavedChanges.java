package io.tenure.spring.internal.jpa;

import java.util.Arrays;
import org.hibernate.HibernateException;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.PersistenceContext;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.engine.spi.Status;
import org.hibernate.persister.entity.EntityPersister;

/** Finds changes to the thread's entities that the database does not have. {@code Session.isDirty} would also run the cascades. */
public final class UnsavedChanges {
    private UnsavedChanges() {}

    public static boolean exist() {
        return Sessions.ofThread().stream().anyMatch(UnsavedChanges::existIn);
    }

    private static boolean existIn(SessionImplementor session) {
        PersistenceContext context = session.getPersistenceContextInternal();
        return Arrays.stream(context.reentrantSafeEntityEntries()).anyMatch(each -> isChanged(each.getKey(), each.getValue(), session))
                || (context.getCollectionEntriesSize() > 0 && context.getCollectionEntries().keySet().stream().anyMatch(c -> c.isDirty()));
    }

    private static boolean isChanged(Object entity, EntityEntry entry, SessionImplementor session) {
        if (entry.getStatus() != Status.MANAGED || entry.getLoadedState() == null) {
            return entry.getStatus() == Status.DELETED;
        }
        EntityPersister persister = entry.getPersister();
        try {
            return !entry.isExistsInDatabase()
                    || persister.findDirty(persister.getValues(entity), entry.getLoadedState(), entity, session) != null;
        } catch (HibernateException e) {
            // For example, it refers to an entity that is not saved.
            return true;
        }
    }
}
