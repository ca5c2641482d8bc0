package io.tenure.spring.cache.encoding;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.cache.CodecException;
import jakarta.persistence.Entity;
import jakarta.persistence.FetchType;
import jakarta.persistence.Id;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.OneToMany;
import java.io.File;
import java.lang.reflect.Method;
import java.math.BigDecimal;
import java.net.InetAddress;
import java.net.URI;
import java.nio.file.Path;
import java.sql.Timestamp;
import java.time.Instant;
import java.time.ZoneId;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.EnumMap;
import java.util.EnumSet;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.SimpleTimeZone;
import java.util.TimeZone;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.hibernate.LazyInitializationException;
import org.junit.jupiter.api.Test;
import org.springframework.cache.interceptor.SimpleKey;
import org.springframework.data.domain.PageImpl;
import org.springframework.data.domain.PageRequest;
import org.springframework.data.domain.Sort;

/** Values come back as they were, stored data selects only known classes, and keys do not collide. */
class EncodingTest {
    sealed interface Delivery {}

    record Parcel(String address) implements Delivery {}

    record Letter(String country) implements Delivery {}

    record Box<T>(T content) {}

    record Units(EnumSet<TimeUnit> allowed, EnumMap<TimeUnit, Long> limits) {}

    record Route(List<?> stops) {
        Route {
            stops = List.copyOf(stops);
        }
    }

    static final class Holder {
        final Object content;

        Holder(Object content) {
            this.content = content;
        }
    }

    interface Methods {
        Box<Delivery> delivery();
    }

    @Entity(name = "Category")
    static class Category {
        @Id
        Long id;
        String name;
        @ManyToOne(fetch = FetchType.LAZY)
        Category parent;
        @OneToMany(mappedBy = "parent")
        Set<Category> children = new HashSet<>();

        static Category of(long id, String name, Category parent) {
            Category category = new Category();
            category.id = id;
            category.name = name;
            category.parent = parent;
            return category;
        }

        public Long getId() {
            return id;
        }

        public String getName() {
            return name;
        }

        @Override
        public boolean equals(Object other) {
            return other instanceof Category that && id.equals(that.getId());
        }

        @Override
        public int hashCode() {
            return id.hashCode();
        }
    }

    private final ValueCodec codec = new ValueCodec(List.of(), getClass().getClassLoader());

    @SuppressWarnings("unchecked")
    private <T> T copy(T value) {
        return (T) codec.decode(codec.encode(value, null), null).copy().get();
    }

    @Test
    void valuesKeepTheirClassesAndContent() {
        List.of(1, 1L, -0.0, Float.NaN, 'c', "\ud800中".repeat(40_000), new BigDecimal("1.10"), ZoneId.of("Asia/Tokyo"), TimeUnit.DAYS,
                Timestamp.from(Instant.ofEpochSecond(1, 1)), new int[][] {{1}}, new byte[] {1}, Optional.empty(), EnumSet.of(TimeUnit.DAYS),
                new Box<>(List.of(new Parcel("a"), new Letter(null))), new TreeMap<>(Map.of(1, Set.of(2))),
                new Units(EnumSet.noneOf(TimeUnit.class), new EnumMap<>(TimeUnit.class)), Path.of("a"), new File("a"), ISO_8859_1,
                new PageImpl<>(List.of(1), PageRequest.of(0, 1, Sort.by("name")), 9))
                .forEach(value -> assertThat(copy(value)).isEqualTo(value).hasSameClassAs(value));
    }

    @Test
    void immutableValuesAreShared() {
        Holder twice = new Holder("a");
        List.of(new Route(List.of(new Parcel("a"))), Map.of(1, Set.of(2)), Optional.of(1), List.of(twice, twice)).forEach(value -> {
            Decoded decoded = codec.decode(codec.encode(value, null), null);
            assertThat(decoded.isMutable()).isFalse();
            assertThat(decoded.copy().get()).isSameAs(decoded.get());
        });
    }

    @Test
    void copiesShareNoMutablePart() {
        List.of(new ArrayList<>(), new byte[1], new long[1], new String[][] {{"a"}}, new Timestamp(1), Category.of(1, "a", null),
                EnumSet.of(TimeUnit.DAYS)).forEach(part -> {
                    Decoded decoded = codec.decode(codec.encode(new Route(List.of(Optional.of(new Holder(part)))), null), null);
                    List<Object> parts = Stream.of(decoded, decoded.copy(), decoded.copy())
                            .map(copy -> ((Holder) ((Optional<?>) ((Route) copy.get()).stops().get(0)).orElseThrow()).content).toList();
                    assertThat(decoded.isMutable()).isTrue();
                    assertThat(parts.get(1)).isEqualTo(part).isNotSameAs(parts.get(0)).isNotSameAs(parts.get(2));
                });
    }

    @Test
    @SuppressWarnings("deprecation") // Only this constructor gives a locale without a language tag.
    void commonClassesOfTheJdkAreKeys() throws Exception {
        Callable<List<String>> texts = () -> Stream.of(InetAddress.getLoopbackAddress(), InetAddress.getByAddress(new byte[4]),
                URI.create("file:/a").toURL(), URI.create("file:/b").toURL(), URI.create("file:/a"), TimeZone.getTimeZone("UTC"),
                TimeZone.getTimeZone("GMT+01:00"), TimeZone.getTimeZone("Asia/Tokyo"), Locale.US, Locale.ROOT, new Locale("en_US"),
                new Locale("en_GB"), new Locale("no", "NO", "NY"), new Locale("nn", "NO")).map(Keys::encode).toList();
        assertThat(texts.call()).doesNotHaveDuplicates().isEqualTo(texts.call()).contains("java.util.Locale'en-US'");
        assertThatThrownBy(() -> Keys.encode(new SimpleTimeZone(1, "UTC"))).isInstanceOf(CodecException.class);
    }

    @Test
    void otherValuesAreRefused() {
        List<Object> cycle = new ArrayList<>();
        cycle.add(cycle);
        Map<String, Long> anyCase = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);
        anyCase.put("a", 1L);
        List.of(cycle, Stream.empty(), (Runnable) () -> {}, new byte[2 << 20], new TreeSet<>(String.CASE_INSENSITIVE_ORDER),
                Collections.unmodifiableMap(anyCase))
                .forEach(value -> assertThatThrownBy(() -> codec.encode(value, null)).isInstanceOf(CodecException.class));
    }

    @Test
    void storedDataSelectsOnlyKnownClasses() throws Exception {
        byte[] bytes = codec.encode(new Box<>(new Parcel("a")), null);
        ValueCodec other = new ValueCodec(List.of(), getClass().getClassLoader());
        assertThatThrownBy(() -> other.decode(bytes, null)).hasMessageContaining("has not used the class");
        Method method = Methods.class.getMethod("delivery");
        assertThat(other.decode(bytes, method).get()).isEqualTo(new Box<>(new Parcel("a")));
        assertThatThrownBy(() -> other.decode(codec.encode(new Box<>(1), null), method)).hasMessageContaining("does not come back");
    }

    @Test
    void changedClassesAndTruncatedValuesAreRefused() {
        codec.encode(new Letter("a"), null);
        byte[] bytes = codec.encode(List.of(new Parcel("a")), null);
        byte[] renamed = new String(bytes, ISO_8859_1).replace("Parcel", "Letter").getBytes(ISO_8859_1);
        assertThatThrownBy(() -> codec.decode(renamed, null)).hasMessageContaining("another version");
        IntStream.range(0, bytes.length).forEach(
                length -> assertThatThrownBy(() -> codec.decode(Arrays.copyOf(bytes, length), null)).isInstanceOf(CodecException.class));
    }

    @Test
    void entitiesComeBackDetached() {
        var settings = new org.hibernate.cfg.Configuration().addAnnotatedClass(Category.class)
                .setProperty("hibernate.connection.url", "jdbc:h2:mem:categories").setProperty("hibernate.hbm2ddl.auto", "create");
        try (var database = settings.buildSessionFactory()) {
            Category root = Category.of(1, "drinks", null);
            database.inTransaction(session -> List.of(root, Category.of(2, "tea", root)).forEach(session::persist));
            Category tea = copy(database.fromTransaction(session -> session.find(Category.class, 2L)));
            assertThat(tea.parent.getId()).isEqualTo(1);
            assertThatThrownBy(tea.parent::getName).isInstanceOf(LazyInitializationException.class);
            assertThatThrownBy(tea.children::size).isInstanceOf(LazyInitializationException.class);
            List<Category> sharing = copy(database.fromTransaction(
                    session -> List.of(session.find(Category.class, 2L), session.getReference(Category.class, 1L))));
            assertThat(sharing.get(0).parent).isSameAs(sharing.get(1));
            tea.name = "green tea";
            database.inTransaction(session -> session.merge(tea));
            database.inTransaction(session -> {
                assertThat(Keys.encode(session.getReference(Category.class, 2L))).isEqualTo(Keys.encode(tea));
                session.clear();
                Category loaded = session.find(Category.class, 1L);
                assertThat(loaded.children).hasSize(1);
                Category drinks = copy(loaded);
                assertThat(drinks.children).extracting(Category::getName).containsExactly("green tea");
                assertThat(drinks.children.iterator().next().parent).isSameAs(drinks);
            });
        }
    }

    @Test
    void differentKeysHaveDifferentTexts() {
        assertThat(Stream.of(1, 1L, "1", "?", "\ud800", "%d800", SimpleKey.EMPTY, new SimpleKey("a,b", "c"), new SimpleKey("a", "b,c"),
                new SimpleKey("a", null), new SimpleKey("a", "null"), List.of("a", "b"), List.of("a',String'b"), Set.of("a", "b"),
                new Parcel("a"), new Letter("a"), "x".repeat(999), "x".repeat(1000), PageRequest.of(0, 1), PageRequest.of(1, 1),
                new byte[0], new byte[] {1}, new byte[] {0, 1}, "01",
                Category.of(1, "a", null), Category.of(2, "a", null)).map(Keys::encode)).doesNotHaveDuplicates();
        assertThatThrownBy(() -> Keys.encode(Thread.currentThread())).hasMessageContaining("Choose a key");
    }

    @Test
    void equalKeysHaveTheSameText() {
        assertThat(Keys.encode(new LinkedHashSet<>(List.of(2, 1)))).isEqualTo(Keys.encode(new TreeSet<>(List.of(1, 2))));
        assertThat(Keys.encode(Category.of(1, "old", null))).isEqualTo(Keys.encode(Category.of(1, "new", null)));
        SimpleKey key = new SimpleKey(new ArrayList<>(List.of(1)), TimeUnit.DAYS);
        assertThat(Keys.copy(key)).isEqualTo(key).isNotSameAs(key);
    }
}
