package io.tenure.spring.internal.jpa;

import jakarta.persistence.CacheRetrieveMode;
import jakarta.persistence.CacheStoreMode;
import java.sql.Connection;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import org.hibernate.Filter;
import org.hibernate.FlushMode;
import org.hibernate.Hibernate;
import org.hibernate.Session;
import org.hibernate.SessionFactory;
import org.hibernate.engine.spi.EntityEntry;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.internal.FilterImpl;
import org.jspecify.annotations.Nullable;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Finds the application's Hibernate sessions, and opens the temporary ones that read <i>copies</i> of their entities. */
final class Sessions {
    private Sessions() {}

    static List<SessionImplementor> ofThread() {
        List<SessionImplementor> sessions = new ArrayList<>();
        for (Object resource : List.copyOf(TransactionSynchronizationManager.getResourceMap().values())) {
            if (resource instanceof EntityManagerHolder holder && holder.getEntityManager().isOpen()
                    && holder.getEntityManager().getDelegate() instanceof SessionImplementor session) {
                sessions.add(session);
            }
        }
        return sessions;
    }

    /** Uses the session's connection, which sees its uncommitted writes. Waiting for a second connection could exhaust the pool. */
    static <T> T withTemporary(SessionImplementor session, Function<SessionImplementor, T> work) {
        return session.doReturningWork(connection -> {
            boolean isAutoCommit = connection.getAutoCommit();
            if (isAutoCommit) {
                // PostgreSQL reads large objects only in a transaction.
                connection.setAutoCommit(false);
            }
            try (Session copies = openTemporary(session, connection)) {
                return work.apply((SessionImplementor) copies);
            } finally {
                if (isAutoCommit) {
                    connection.setAutoCommit(true);
                }
            }
        });
    }

    /** Returns null if the row was deleted. */
    static @Nullable Object findCopy(Session copies, EntityEntry entry) {
        Class<?> type = entry.getPersister().getMappedClass();
        return Hibernate.unproxy(copies.find(type, copyId(entry)));
    }

    static Object copyId(EntityEntry entry) {
        return entry.getPersister().getIdentifierType().deepCopy(entry.getId(), entry.getPersister().getFactory());
    }

    private static Session openTemporary(SessionImplementor session, Connection connection) {
        SessionFactory factory = session.getFactory();
        Session copies = factory.withOptions().connection(connection).tenantIdentifier(session.getTenantIdentifierValue())
                .autoJoinTransactions(false).flushMode(FlushMode.MANUAL).openSession();
        // Unlike `setCacheMode`, these also apply to `find`.
        copies.setProperty("jakarta.persistence.cache.retrieveMode", CacheRetrieveMode.BYPASS);
        copies.setProperty("jakarta.persistence.cache.storeMode", CacheStoreMode.BYPASS);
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
