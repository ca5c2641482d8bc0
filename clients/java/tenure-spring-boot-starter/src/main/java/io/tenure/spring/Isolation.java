package io.tenure.spring;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Finds the isolation of the thread's transaction. This class is loaded only if the application has spring-jdbc. */
final class Isolation {
    static final String REQUIRED_CLASS = "org.springframework.jdbc.datasource.ConnectionHolder";

    private Isolation() {}

    /** Returns true if a transaction is open, and may not see later commits. */
    static boolean keepsSnapshot() {
        if (!TransactionSynchronizationManager.isActualTransactionActive()) {
            return false;
        }
        Integer declared = TransactionSynchronizationManager.getCurrentTransactionIsolationLevel();
        if (declared != null) {
            return declared > Connection.TRANSACTION_READ_COMMITTED;
        }
        return List.copyOf(TransactionSynchronizationManager.getResourceMap().values()).stream()
                .anyMatch(resource -> resource instanceof ConnectionHolder holder && keepsSnapshot(holder));
    }

    private static boolean keepsSnapshot(ConnectionHolder holder) {
        try {
            Connection connection = holder.getConnection();
            return !connection.getAutoCommit() && connection.getTransactionIsolation() > Connection.TRANSACTION_READ_COMMITTED;
        } catch (SQLException | RuntimeException e) {
            // The holder has no connection, or its transaction has failed. It reads nothing then, and a warning must not fail the call.
            return false;
        }
    }
}
