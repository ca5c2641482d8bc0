package io.tenure.bench;

import java.io.Serializable;
import java.math.BigDecimal;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.LongStream;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.Cacheable;

/** The bean whose cached methods {@link CacheSuite} calls. Its database is one growing number. Only Redis needs serializable values. */
class Catalog {
    private static final Duration LOAD_TIME = Duration.ofMillis(5);

    private final AtomicLong database;

    record Product(long id, String name, BigDecimal price) implements Serializable {}

    static final class Offer implements Serializable {
        private static final long serialVersionUID = 1L;

        long id;
        String seller;

        Offer(long id) {
            this.id = id;
            seller = "seller " + id;
        }
    }

    Catalog(AtomicLong database) {
        this.database = database;
    }

    @Cacheable("products")
    public Product product(long id) {
        return new Product(id, "product " + id, BigDecimal.TEN);
    }

    @Cacheable("offers")
    public List<Offer> offers(long id) {
        return new ArrayList<>(LongStream.range(id, id + 20).mapToObj(Offer::new).toList());
    }

    @Cacheable(cacheNames = "stock", key = "'tea'")
    public long stock() {
        long stock = database.get();
        LockSupport.parkNanos(LOAD_TIME.toNanos());
        return stock;
    }

    @CacheEvict(cacheNames = "stock", key = "'tea'")
    public long restock() {
        return database.incrementAndGet();
    }
}
