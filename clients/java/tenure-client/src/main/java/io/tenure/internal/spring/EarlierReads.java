package io.tenure.internal.spring;

import io.tenure.TenureException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Collection;
import org.jspecify.annotations.Nullable;

/**
 * Finds what a thread has read before a lock, and would reuse under it. The <i>resources</i> are those that Spring has bound to the thread,
 * such as a {@code ConnectionHolder} or an {@code EntityManagerHolder}.
 */
public final class EarlierReads {
    private EarlierReads() {}

    /** Returns true if a connection is in a transaction that may not see later commits. */
    public static boolean keepsSnapshot(Collection<Object> resources) {
        return resources.stream().map(EarlierReads::connectionOf).distinct()
                .anyMatch(connection -> connection instanceof Connection && keepsSnapshot((Connection) connection));
    }

    private static boolean keepsSnapshot(Connection connection) {
        try {
            return !connection.getAutoCommit() && connection.getTransactionIsolation() > Connection.TRANSACTION_READ_COMMITTED;
        } catch (SQLException e) {
            // The connection or its transaction has failed, so it reads nothing.
            return false;
        }
    }

    /** Does not make an idle session take a connection. */
    private static @Nullable Object connectionOf(Object resource) {
        Object session = sessionOf(resource);
        if (session == null) {
            return Getters.call(resource, "getConnection");
        }
        Object logical = Getters.call(session, "getJdbcCoordinator", "getLogicalConnection");
        boolean isInUse = Boolean.TRUE.equals(Getters.call(logical, "isPhysicallyConnected"))
                || Boolean.TRUE.equals(Getters.call(session, "isTransactionInProgress"));
        return isInUse ? Getters.call(logical, "getPhysicalConnection") : null;
    }

    /** Returns true if a session of Hibernate has entities. */
    public static boolean hasEntities(Collection<Object> resources) {
        return resources.stream().map(resource -> Getters.call(sessionOf(resource), "getStatistics", "getEntityCount"))
                .anyMatch(count -> count != null && !count.equals(0));
    }

    private static @Nullable Object sessionOf(Object resource) {
        return Getters.call(resource, "getEntityManager", "getDelegate");
    }

    /** The caller is the annotation with its method. */
    public static TenureException snapshotError(String caller) {
        return new TenureException(caller + " cannot acquire its lock in a running REPEATABLE READ or SERIALIZABLE transaction, which can "
                + "miss the previous holder's changes; move the lock to the method that starts the transaction, or use READ COMMITTED. "
                + "If open-in-view keeps the transaction open, enable auto-commit or set spring.jpa.open-in-view=false");
    }
}
