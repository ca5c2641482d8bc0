package io.tenure.spring;

import static java.sql.Connection.TRANSACTION_REPEATABLE_READ;
import static java.sql.Connection.TRANSACTION_SERIALIZABLE;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.Tenure;
import io.tenure.testing.TenureServer;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import jakarta.persistence.ManyToOne;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.LongConsumer;
import java.util.stream.LongStream;
import org.hibernate.Session;
import org.hibernate.SessionFactory;
import org.hibernate.annotations.Cache;
import org.hibernate.annotations.CacheConcurrencyStrategy;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.embedded.EmbeddedDatabase;
import org.springframework.jdbc.datasource.embedded.EmbeddedDatabaseBuilder;
import org.springframework.jdbc.datasource.embedded.EmbeddedDatabaseType;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Rows from an old snapshot or a cache never count as current. Each test is one request with open-in-view and many entities. */
class StaleReadsTest {
    private static final int LOADED_COUNT = 100;
    private static final long UNLOADED_ID = LOADED_COUNT + 1;

    @AutoClose
    private static final TenureServer SERVER = TenureServer.start();

    @AutoClose("shutdown")
    private static final EmbeddedDatabase DATABASE =
            new EmbeddedDatabaseBuilder().setType(EmbeddedDatabaseType.H2).generateUniqueName(true).build();

    @AutoClose
    private static final EntityManagerFactory FACTORY = factory();

    private static final ConfigurableApplicationContext CONTEXT = new SpringApplicationBuilder(Locks.class, TenureAutoConfiguration.class)
            .web(WebApplicationType.NONE).run("--tenure.endpoints=" + SERVER.endpoint(), "--tenure.request-timeout=60s");

    @AutoClose
    private final Session session = FACTORY.createEntityManager().unwrap(Session.class);

    private final JdbcTemplate sql = new JdbcTemplate(DATABASE);
    private final Locks locks = CONTEXT.getBean(Locks.class);

    @Entity(name = "Wallet")
    @Cache(usage = CacheConcurrencyStrategy.NONSTRICT_READ_WRITE)
    static class Wallet {
        @Id long id;
        int balance;
        @ManyToOne Wallet parent;
    }

    static class Locks {
        @TenureLock("wallets/#{#id}")
        void run(long id, Runnable work) {
            work.run();
        }
    }

    private static EntityManagerFactory factory() {
        var bean = new LocalContainerEntityManagerFactoryBean();
        bean.setDataSource(DATABASE);
        bean.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
        bean.setManagedTypes(PersistenceManagedTypes.of(Wallet.class.getName()));
        bean.setJpaPropertyMap(Map.of("hibernate.hbm2ddl.auto", "create-only", "hibernate.generate_statistics", "true",
                "jakarta.persistence.validation.mode", "none", "hibernate.cache.region.factory_class", new LocalEntityCache()));
        bean.afterPropertiesSet();
        return bean.getObject();
    }

    @BeforeEach
    void startRequest() {
        sql.execute("delete from wallet; insert into wallet (id, balance) select x, 0 from system_range(1, " + UNLOADED_ID + ")");
        FACTORY.getCache().evictAll();
        TransactionSynchronizationManager.bindResource(FACTORY, new EntityManagerHolder(session));
        loadMany();
    }

    @AfterEach
    void endRequest() {
        TransactionSynchronizationManager.unbindResource(FACTORY);
    }

    /** The client must close before its server. */
    @AfterAll
    static void closeApplication() {
        CONTEXT.close();
    }

    private void loadMany() {
        session.createQuery("from Wallet where id <= " + LOADED_COUNT, Wallet.class).getResultList();
    }

    /** Spring does not know this level, as with MySQL's default. */
    private void setDefaultIsolation(int level) {
        session.doWork(connection -> connection.setTransactionIsolation(level));
    }

    private void commit(Runnable work) {
        var transaction = new TransactionTemplate(new JpaTransactionManager(FACTORY));
        transaction.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
        transaction.executeWithoutResult(status -> work.run());
    }

    private void depositWithSql(long id) {
        locks.run(id, () -> sql.update("update wallet set balance = balance + 1 where id = ?", id));
    }

    private void depositInOtherThread(long id) {
        CompletableFuture.runAsync(() -> depositWithSql(id), task -> new Thread(task).start()).join();
        // A replay starts one revision early. Finding this holder there would cause a reload by chance.
        CONTEXT.getBean(Tenure.class).put("any", "value");
    }

    private void assertRefusedAfterAnOldRead(long id) {
        loadMany();
        depositInOtherThread(id);
        assertThatThrownBy(() -> locks.run(id, () -> {})).hasMessageContainingAll("Locks.run", "REPEATABLE READ", "enable auto-commit");
    }

    private void assertSecondDepositCounts(long id) {
        commit(() -> locks.run(id, () -> session.find(Wallet.class, id).balance++));
        assertThat(sql.queryForObject("select balance from wallet where id = ?", Integer.class, id)).isEqualTo(2);
    }

    @Test
    void aSecondTransactionLosesNoUpdate() {
        commit(() -> {
            depositInOtherThread(1);
            locks.run(1, () -> {});
        });
        assertSecondDepositCounts(1);
    }

    @ParameterizedTest
    @ValueSource(ints = {TRANSACTION_REPEATABLE_READ, TRANSACTION_SERIALIZABLE})
    void refusesASnapshotAndReloadsAfterIt(int level) {
        setDefaultIsolation(level);
        commit(() -> assertRefusedAfterAnOldRead(1));
        locks.run(1, () -> commit(() -> locks.run(1, () -> assertThat(session.find(Wallet.class, 1L).balance).isEqualTo(1))));
    }

    @Test
    void refusesASnapshotOutsideTransactions() {
        setDefaultIsolation(TRANSACTION_REPEATABLE_READ);
        session.doWork(connection -> connection.setAutoCommit(false));
        assertRefusedAfterAnOldRead(1);
    }

    @Test
    void refusesTheDefaultIsolationWithoutJpa() {
        var source = new DelegatingDataSource(DATABASE) {
            @Override
            public Connection getConnection() throws SQLException {
                Connection connection = super.getConnection();
                connection.setTransactionIsolation(TRANSACTION_REPEATABLE_READ);
                return connection;
            }
        };
        new TransactionTemplate(new DataSourceTransactionManager(source)).executeWithoutResult(status -> assertRefusedAfterAnOldRead(1));
    }

    @Test
    void reloadsAfterARollback() {
        depositInOtherThread(1);
        session.beginTransaction();
        session.createMutationQuery("update Wallet set balance = 50").executeUpdate();
        locks.run(1, () -> {});
        session.getTransaction().rollback();
        loadMany();
        assertSecondDepositCounts(1);
    }

    @Test
    void reloadsAfterALockInAnInnerTransaction() {
        locks.run(1, () -> {});
        commit(() -> commit(() -> depositWithSql(1)));
        assertSecondDepositCounts(1);
    }

    private void cacheStaleWallet() {
        session.detach(session.find(Wallet.class, UNLOADED_ID));
        depositInOtherThread(UNLOADED_ID);
    }

    @Test
    void reloadsALaterReadFromTheCache() {
        cacheStaleWallet();
        locks.run(1, () -> {});
        assertThat(session.find(Wallet.class, UNLOADED_ID).balance).isZero();
        assertSecondDepositCounts(UNLOADED_ID);
    }

    @Test
    void aReloadTakesNoNewAssociationFromTheCache() {
        cacheStaleWallet();
        sql.update("update wallet set parent_id = ? where id = 1", UNLOADED_ID);
        locks.run(1, () -> assertThat(session.find(Wallet.class, 1L).parent.balance).isEqualTo(1));
    }

    @Test
    void aReloadTakesNoDeletedRowFromTheCache() {
        session.find(Wallet.class, 1L).balance++;
        sql.execute("delete from wallet where id = 1");
        assertThatThrownBy(() -> locks.run(1, () -> {})).hasMessageContaining("someone else has deleted");
    }

    private void assertLinear(LongConsumer step) {
        var statistics = FACTORY.unwrap(SessionFactory.class).getStatistics();
        statistics.clear();
        LongStream.rangeClosed(1, 30).forEach(step);
        // On a busy machine, a replay that times out adds a reload.
        assertThat(statistics.getEntityLoadCount()).isLessThan(6L * LOADED_COUNT);
    }

    @Test
    void loopsReadFewRows() {
        assertLinear(id -> commit(() -> locks.run(id, () -> {})));
    }

    @Test
    void loopsWithRepeatableReadReadFewRows() {
        setDefaultIsolation(TRANSACTION_REPEATABLE_READ);
        assertLinear(id -> locks.run(id, () -> commit(() -> session.find(Wallet.class, id).balance++)));
    }
}
