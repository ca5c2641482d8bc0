package io.tenure.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.HeldLock;
import io.tenure.Tenure;
import io.tenure.testing.TenureServer;
import jakarta.persistence.AttributeConverter;
import jakarta.persistence.CascadeType;
import jakarta.persistence.Convert;
import jakarta.persistence.ElementCollection;
import jakarta.persistence.Embeddable;
import jakarta.persistence.Embedded;
import jakarta.persistence.EmbeddedId;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.FetchType;
import jakarta.persistence.GeneratedValue;
import jakarta.persistence.GenerationType;
import jakarta.persistence.Id;
import jakarta.persistence.IdClass;
import jakarta.persistence.Inheritance;
import jakarta.persistence.InheritanceType;
import jakarta.persistence.JoinColumn;
import jakarta.persistence.Lob;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.MapsId;
import jakarta.persistence.OneToMany;
import jakarta.persistence.OneToOne;
import jakarta.persistence.OrderColumn;
import jakarta.persistence.PostLoad;
import jakarta.persistence.Transient;
import jakarta.persistence.Version;
import java.math.BigDecimal;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.concurrent.FutureTask;
import java.util.stream.Stream;
import org.hibernate.Hibernate;
import org.hibernate.Session;
import org.hibernate.SessionFactory;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.dao.OptimisticLockingFailureException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.embedded.EmbeddedDatabase;
import org.springframework.jdbc.datasource.embedded.EmbeddedDatabaseBuilder;
import org.springframework.jdbc.datasource.embedded.EmbeddedDatabaseType;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Entities from before a lock are current under it. Each test is one request with open-in-view, and plain SQL is the previous holder. */
class OpenInViewTest {
    private static final Executor NEW_THREAD = task -> new Thread(task).start();

    @AutoClose
    private static final TenureServer SERVER = TenureServer.start();

    private static final Tenure OTHER_CLIENT = Applications.client(SERVER);

    @AutoClose("shutdown")
    private static final EmbeddedDatabase DATABASE =
            new EmbeddedDatabaseBuilder().setType(EmbeddedDatabaseType.H2).generateUniqueName(true).build();

    @AutoClose
    private static final EntityManagerFactory FACTORY = factory();

    private static final ConfigurableApplicationContext CONTEXT = new SpringApplicationBuilder(Locks.class, TenureAutoConfiguration.class)
            .web(WebApplicationType.NONE).run("--tenure.endpoints=" + SERVER.endpoint(), "--tenure.request-timeout=60s");

    @AutoClose
    private final EntityManager entities = FACTORY.createEntityManager();

    private final JdbcTemplate sql = new JdbcTemplate(DATABASE);
    private final TransactionTemplate transaction = new TransactionTemplate(new JpaTransactionManager(FACTORY));
    private final Locks locks = CONTEXT.getBean(Locks.class);
    private Cart cart;

    @Entity(name = "Cart")
    static class Cart {
        @Id long id;
        int total;
        String note;
        Instant seen;
        @Embedded Address address;
        @Convert(converter = TextConverter.class) StringBuilder remarks;
        @ManyToOne(fetch = FetchType.LAZY) Account account;
        @OneToMany(mappedBy = "cart", cascade = CascadeType.ALL, orphanRemoval = true) List<Line> lines;
        @ElementCollection Set<String> tags;
        @ElementCollection @OrderColumn List<String> steps;
        @ElementCollection Map<String, Integer> counts;
        @Transient int doubled;

        @PostLoad
        void derive() {
            doubled = 2 * total;
        }
    }

    @Embeddable
    record Address(String city, String street) {}

    @Entity(name = "Line")
    static class Line {
        @Id long id;
        int amount;
        @ManyToOne Cart cart;
    }

    @Entity(name = "Account")
    static class Account {
        @Id long id;
        @Version int version;
        int balance;

        public int add(int amount) {
            balance += amount;
            return balance;
        }
    }

    @Entity(name = "Parcel")
    @Inheritance(strategy = InheritanceType.JOINED)
    static class Parcel {
        @Id @GeneratedValue(strategy = GenerationType.IDENTITY) Long id;
        @Lob byte[] photo = {1};
        BigDecimal price = new BigDecimal("1.005");
        @OneToOne(mappedBy = "parcel", cascade = CascadeType.ALL) Label label;
        @OneToMany(cascade = CascadeType.ALL) @JoinColumn(name = "parcel", nullable = false) Set<Stamp> stamps = new HashSet<>();
        @ElementCollection @OrderColumn int[] sizes = {1, 2};
        @ElementCollection List<Address> stops = new ArrayList<>(List.of(new Address("Bern", "Main")));
    }

    @Entity(name = "Express")
    static class Express extends Parcel {
        int hours;
    }

    @Entity(name = "Label")
    static class Label {
        @Id Long id;
        @MapsId @OneToOne Parcel parcel;
        int copies;
    }

    @Entity(name = "Stamp")
    static class Stamp {
        @EmbeddedId Address office = new Address("Rome", "Side");
        int cents;
    }

    @Entity(name = "Scan")
    @IdClass(ScanId.class)
    static class Scan {
        @Id @ManyToOne Parcel parcel;
        @Id int step;
        int weight;
    }

    static class ScanId {
        Long parcel;
        int step;
    }

    /** Converts a class without {@code equals}. */
    public static class TextConverter implements AttributeConverter<StringBuilder, String> {
        @Override
        public String convertToDatabaseColumn(StringBuilder text) {
            return Objects.toString(text, null);
        }

        @Override
        public StringBuilder convertToEntityAttribute(String text) {
            return text == null ? null : new StringBuilder(text);
        }
    }

    static class Locks {
        @TenureLock("cart")
        void run(Runnable work) {
            work.run();
        }

        @TenureLock("lines/#{#name}")
        void step(String name, Runnable work) {
            work.run();
        }

        @TenureLock(value = "lines/#{#name}", shared = true)
        void share(String name, Runnable work) {
            work.run();
        }

        @TenureLock({"cart", "lines/#{#name}"})
        void stepInCart(String name, Runnable work) {
            work.run();
        }

        @TenureLock("lines/#{#name}")
        Callable<Object> later(String name, Runnable work) {
            return Executors.callable(work);
        }

        @TenureLock("lines/#{#name}")
        CompletableFuture<Void> inBackground(String name, Runnable work) {
            return CompletableFuture.runAsync(work, NEW_THREAD);
        }

        @TenureLock(value = "cart", reloadEntities = false)
        void withoutReload() {}
    }

    private static EntityManagerFactory factory() {
        var bean = new LocalContainerEntityManagerFactoryBean();
        bean.setDataSource(DATABASE);
        bean.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
        bean.setManagedTypes(PersistenceManagedTypes.of(Stream.of(OpenInViewTest.class.getDeclaredClasses())
                .filter(type -> type.isAnnotationPresent(Entity.class)).map(Class::getName).toArray(String[]::new)));
        bean.setJpaPropertyMap(Map.of("hibernate.hbm2ddl.auto", "create-only", "hibernate.generate_statistics", "true",
                "jakarta.persistence.validation.mode", "none"));
        bean.afterPropertiesSet();
        return bean.getObject();
    }

    @BeforeEach
    void startRequest() {
        sql.execute("""
                delete from line; delete from cart_tags; delete from cart_steps; delete from cart_counts;
                delete from cart; delete from account;
                insert into account (id, version, balance) values (1, 0, 0), (2, 0, 50);
                insert into cart (id, total, city, street, seen, remarks, account_id) values (1, 0, 'Bern', 'Main', now(), 'old', 1);
                insert into line (id, amount, cart_id) values (1, 0, 1), (2, 0, 1), (3, 0, 1);
                insert into cart_tags (cart_id, tags) values (1, 'old');
                insert into cart_steps (cart_id, steps_order, steps) values (1, 0, 'first');
                insert into cart_counts (cart_id, counts_key, counts) values (1, 'a', 0), (1, 'b', 0)""");
        TransactionSynchronizationManager.bindResource(FACTORY, new EntityManagerHolder(entities));
        cart = entities.find(Cart.class, 1L);
    }

    @AfterEach
    void endRequest() {
        TransactionSynchronizationManager.unbindResource(FACTORY);
    }

    /** The clients must close before their server. */
    @AfterAll
    static void closeApplication() {
        CONTEXT.close();
        OTHER_CLIENT.close();
    }

    private void commitUnderLock(Runnable work) {
        locks.run(() -> transaction.executeWithoutResult(status -> work.run()));
    }

    private List<String> stored(String columns, String table) {
        return sql.queryForList("select concat_ws(' ', " + columns + ", null) from " + table + " order by 1", String.class);
    }

    private void assertConflict(String text) {
        assertThatThrownBy(() -> locks.run(() -> {})).isInstanceOf(OptimisticLockingFailureException.class).hasMessageContaining(text);
    }

    private Line newLine(long id) {
        Line line = new Line();
        line.id = id;
        line.cart = cart;
        return line;
    }

    @Test
    void mergesFieldsAndKeepsTheEntityManaged() {
        cart.note = "mine";
        cart.seen = Instant.EPOCH;
        cart.address = new Address("Bern", "Side");
        sql.execute("update cart set total = 5, city = 'Rome', remarks = 'theirs', account_id = 2, seen = '2020-01-01'");
        commitUnderLock(() -> cart.total++);
        assertThat(stored("total, note, city, street, remarks, account_id", "cart")).containsExactly("6 mine Rome Side theirs 2");
        assertThat(entities.find(Cart.class, 1L)).isSameAs(cart);
        assertThat(cart.doubled).isEqualTo(10);
        assertThat(Hibernate.isInitialized(cart.account) || Hibernate.isInitialized(cart.lines)).isFalse();
        assertThat(cart.account.add(0)).isEqualTo(50);
    }

    @Test
    void reloadsAVersionedEntityBehindAProxy() {
        cart.account.add(0);
        sql.execute("update account set balance = 5, version = 1");
        commitUnderLock(() -> {});
        commitUnderLock(() -> cart.account.add(1));
        assertThat(stored("balance, version", "account where id = 1")).containsExactly("6 2");
        cart.account.add(1);
        sql.execute("update account set version = 3");
        assertConflict("Account 1");
    }

    @Test
    void mergesCollectionsOfEntitiesInPlace() {
        List<Line> lines = cart.lines;
        lines.removeIf(line -> line.id == 1);
        lines.add(newLine(4));
        entities.find(Line.class, 3L).amount = 7;
        sql.execute("delete from line where id = 2; insert into line (id, amount, cart_id) values (5, 20, 1)");
        commitUnderLock(() -> lines.forEach(line -> line.amount++));
        assertThat(stored("id, amount", "line")).containsExactly("3 8", "4 1", "5 21");
    }

    @Test
    void mergesCollectionsOfValues() {
        cart.tags.add("mine");
        cart.steps.add("mine");
        cart.counts.put("a", 1);
        sql.execute("""
                update cart_tags set tags = 'theirs'; update cart_counts set counts = 5 where counts_key = 'b';
                insert into cart_steps (cart_id, steps_order, steps) values (1, 1, 'theirs')""");
        commitUnderLock(() -> cart.counts.merge("b", 1, Integer::sum));
        assertThat(stored("tags", "cart_tags")).containsExactly("mine", "theirs");
        assertThat(stored("steps_order, steps", "cart_steps")).containsExactly("0 first", "1 theirs", "2 mine");
        assertThat(stored("counts_key, counts", "cart_counts")).containsExactly("a 1", "b 6");
    }

    @Test
    void keepsTheChangesOfAnOpenTransaction() {
        sql.execute("update cart set total = 5");
        transaction.executeWithoutResult(status -> {
            entities.persist(newLine(4));
            entities.find(Line.class, 2L).amount = 9;
            entities.remove(entities.find(Line.class, 1L));
            cart.lines.add(newLine(5));
            locks.run(() -> cart.total++);
            locks.run(() -> cart.total++);
        });
        assertThat(stored("total", "cart")).containsExactly("7");
        assertThat(stored("id, amount", "line")).containsExactly("2 9", "3 0", "4 0", "5 0");
    }

    @Test
    void seesButNeverCommitsFlushedChanges() {
        transaction.executeWithoutResult(status -> {
            cart.total = 3;
            entities.flush();
            locks.run(() -> assertThat(cart.total).isEqualTo(3));
            status.setRollbackOnly();
        });
        assertThat(stored("total", "cart")).containsExactly("0");
    }

    @Test
    void reloadsNewEntitiesWithRarerMappings() {
        Express parcel = new Express();
        Stamp stamp = new Stamp();
        Scan scan = new Scan();
        parcel.label = new Label();
        parcel.label.parcel = parcel;
        parcel.stamps.add(stamp);
        scan.parcel = parcel;
        commitUnderLock(() -> List.of(parcel, scan).forEach(entities::persist));
        parcel.price = BigDecimal.TEN;
        sql.execute("""
                update express set hours = 1; update label set copies = 2; update stamp set cents = 3; update scan set weight = 4;
                update parcel_stops set city = 'Oslo'""");
        commitUnderLock(() -> scan.weight += parcel.hours + parcel.label.copies + stamp.cents);
        assertThat(stored("weight, price", "scan, parcel")).containsExactly("10 10.00");
        assertThat(parcel.stops).containsExactly(new Address("Oslo", "Main"));
    }

    @Test
    void twoIncrementsConflict() {
        cart.total++;
        sql.execute("update cart set total = total + 1");
        assertConflict("field total");
        locks.withoutReload();
    }

    @Test
    void twoPutsOfOneKeyConflict() {
        cart.counts.put("c", 1);
        sql.execute("insert into cart_counts (cart_id, counts_key, counts) values (1, 'c', 2)");
        assertConflict("field counts");
    }

    @Test
    void aReplacedCollectionConflicts() {
        cart.tags = new HashSet<>(cart.tags);
        locks.run(() -> {});
        sql.execute("update cart_tags set tags = 'theirs'");
        assertConflict("field tags");
    }

    @Test
    void aDeletedRowIsMissingAndCannotBeChanged() {
        Line line = entities.find(Line.class, 1L);
        sql.execute("delete from line");
        line.amount = 1;
        assertConflict("deleted");
        line.amount = 0;
        commitUnderLock(() -> assertThat(entities.find(Line.class, 1L)).isNull());
        assertThatThrownBy(() -> commitUnderLock(() -> line.amount++)).isInstanceOf(OptimisticLockingFailureException.class);
    }

    @Test
    void aDeletedParentDoesNotFailOtherWork() {
        cart.remarks = null;
        commitUnderLock(() -> Hibernate.initialize(cart.lines));
        locks.run(() -> {});
        sql.execute("delete from line; delete from cart_tags; delete from cart_steps; delete from cart_counts; delete from cart");
        commitUnderLock(() -> assertThat(entities.find(Cart.class, 1L)).isNull());
        assertThat(stored("id", "line")).isEmpty();
    }

    @Test
    void reloadsManyEntitiesWithFewQueries() {
        sql.execute("insert into line (id, amount, cart_id) select x, 0, 1 from system_range(10, 2000)");
        Hibernate.initialize(cart.lines);
        sql.execute("update line set amount = 1");
        var statistics = FACTORY.unwrap(SessionFactory.class).getStatistics();
        statistics.clear();
        locks.run(() -> assertThat(cart.lines).allMatch(line -> line.amount == 1));
        assertThat(statistics.getPrepareStatementCount()).isLessThan(20);
    }

    /** Loads many lines, and runs the first steps of a loop. No lock's name has the ID of a line. */
    private List<Line> startLongLoop() {
        sql.execute("insert into line (id, amount, cart_id) select x, 0, 1 from system_range(4, 1000)");
        List<Line> lines = entities.createQuery("from Line", Line.class).getResultList();
        for (int i = 0; i < 12; i++) {
            locks.step("ann", () -> {});
        }
        return lines;
    }

    private void pay() {
        sql.execute("update line set amount = 1 where id = 500");
    }

    private void payInOtherClient(String name) {
        try (HeldLock held = OTHER_CLIENT.lock("lines/" + name).acquireAsync().join()) {
            held.check();
            pay();
        }
    }

    private void assertPaid() {
        assertThat(entities.find(Line.class, 500L).amount).as("a stale line would be paid twice").isEqualTo(1);
    }

    @Test
    void aLongLoopNeverPaysTwice() {
        startLongLoop();
        payInOtherClient("bob");
        locks.step("ann", () -> {});
        locks.stepInCart("bob", this::assertPaid);
    }

    @Test
    void aLongLoopSeesAnotherThread() {
        startLongLoop();
        CompletableFuture.runAsync(() -> locks.step("ann", this::pay), NEW_THREAD).join();
        locks.step("ann", this::assertPaid);
    }

    @Test
    void aLongLoopSeesAHolderFromBeforeItsReload() {
        HeldLock held = OTHER_CLIENT.lock("lines/bob").acquireAsync().join();
        startLongLoop();
        pay();
        held.close();
        locks.step("bob", this::assertPaid);
    }

    @Test
    void aLongLoopSeesAHolderThatIsStillThere() {
        startLongLoop();
        try (HeldLock held = OTHER_CLIENT.lock("lines/bob").shared().acquireAsync().join()) {
            held.check();
            pay();
            locks.share("bob", this::assertPaid);
        }
    }

    @Test
    void aLongLoopSeesAHolderBeforeItsUpgrade() {
        startLongLoop();
        locks.share("bob", () -> {
            CompletableFuture.runAsync(() -> locks.share("bob", this::pay), NEW_THREAD).join();
            locks.step("bob", this::assertPaid);
        });
    }

    @Test
    void aLongLoopSeesItsReturnedTask() {
        startLongLoop();
        locks.step("ann", () -> CompletableFuture.runAsync(new FutureTask<>(locks.later("ann", this::pay)), NEW_THREAD).join());
        locks.step("ann", this::assertPaid);
    }

    @Test
    void aLongLoopSeesItsReturnedFuture() {
        startLongLoop();
        locks.inBackground("ann", this::pay).join();
        locks.step("ann", this::assertPaid);
    }

    @Test
    void aLongLoopReloadsAfterACompaction() {
        startLongLoop();
        payInOtherClient("bob");
        SERVER.run("compact", Long.toString(OTHER_CLIENT.put("any", "value")));
        locks.step("bob", this::assertPaid);
    }

    @Test
    void aLongLoopRepeatsAFailedReload() {
        startLongLoop();
        Line line = entities.find(Line.class, 500L);
        line.amount = 2;
        payInOtherClient("ann");
        assertThatThrownBy(() -> locks.step("ann", () -> {})).isInstanceOf(OptimisticLockingFailureException.class);
        line.amount = 0;
        locks.step("ann", this::assertPaid);
    }

    @Test
    void aLongLoopWithoutContentionReadsFewRows() {
        var statistics = FACTORY.unwrap(SessionFactory.class).getStatistics();
        statistics.clear();
        List<Line> lines = startLongLoop();
        List<Line> some = lines.subList(0, 50);
        some.forEach(line -> locks.step("line-" + line.id, () -> {}));
        some.forEach(line -> locks.run(() -> {}));
        transaction.executeWithoutResult(status -> some.forEach(line -> locks.stepInCart("line-" + line.id, () -> {})));
        // The query and the first call read all lines. On a busy machine, a replay that times out adds a reload.
        assertThat(statistics.getEntityLoadCount()).isLessThan(6L * lines.size());
    }

    @Test
    void aLoopSurvivesChangesToItsCollection() {
        for (var lines = cart.lines.iterator(); lines.hasNext(); ) {
            Line line = lines.next();
            sql.update("insert into line (id, amount, cart_id) values (?, 0, 1)", line.id + 3);
            commitUnderLock(() -> line.amount = cart.lines.size());
            if (line.id == 2) {
                lines.remove();
            }
        }
        for (Map.Entry<String, Integer> count : cart.counts.entrySet()) {
            sql.update("insert into cart_counts (cart_id, counts_key, counts) values (1, ?, 0)", count.getKey() + "x");
            commitUnderLock(() -> count.setValue(1));
        }
        assertThat(stored("id", "line")).containsExactly("1", "3", "4", "5", "6");
        assertThat(stored("counts_key, counts", "cart_counts")).containsExactly("a 1", "ax 0", "b 1", "bx 0");
    }

    @Test
    void aReadOnlyEntityKeepsItsChanges() {
        entities.unwrap(Session.class).setReadOnly(cart, true);
        cart.note = "mine";
        locks.run(() -> assertThat(cart.note).isEqualTo("mine"));
    }
}
