package io.tenure.bench;

import java.lang.management.ManagementFactory;
import java.lang.management.ThreadMXBean;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.Random;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Function;
import java.util.function.ObjLongConsumer;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** Measures hits through {@code @Cacheable}, and counts stale reads. bench.sh describes the method. */
final class CacheSuite {
    private static final int KEY_COUNT = 100;
    private static final int EVICTIONS_PER_ROUND = 100;
    private static final int EVICTION_PAUSE_MILLIS_MAX = 30;

    private final Options options;
    private final List<Team> teams = new ArrayList<>();
    private final Table table = new Table(List.of(CacheLibrary.values()));

    /** Two instances of one application. */
    private record Team(CacheLibrary system, Catalog first, Catalog second) {}

    private record HitTime(double cpuNanos, double elapsedNanos) {}

    CacheSuite(Options options, Function<Server, String> addresses) {
        this.options = options;
        for (CacheLibrary library : CacheLibrary.values()) {
            AtomicLong database = new AtomicLong();
            teams.add(new Team(library, library.start(addresses, database), library.start(addresses, database)));
        }
    }

    Table measure() throws Exception {
        measureHits("hit of a record", Catalog::product);
        measureHits("hit of a list", Catalog::offers);
        for (Team team : teams) {
            countStaleReads(team);
        }
        return table;
    }

    private void measureHits(String title, ObjLongConsumer<Catalog> call) {
        // The first call loads a key, and the second one reads it from the server.
        teams.forEach(team -> IntStream.range(0, 2 * KEY_COUNT).forEach(i -> call.accept(team.first, i % KEY_COUNT)));
        teams.forEach(team -> time(team.first, call, options.warmUpTime));
        for (int round = 1; round <= options.roundCount; round++) {
            for (Team team : teams) {
                HitTime time = time(team.first, call, options.roundTime);
                System.err.printf(Locale.ROOT, "%s, round %d, %s: %.0f ns%n", title, round, team.system.title(), time.cpuNanos);
                table.add(title + ": CPU ns", Table.WHOLE, team.system, time.cpuNanos);
                table.add(title + ": elapsed ns", Table.WHOLE, team.system, time.elapsedNanos);
            }
            Collections.rotate(teams, -1);
        }
    }

    private static HitTime time(Catalog catalog, ObjLongConsumer<Catalog> call, Duration length) {
        ThreadMXBean threads = ManagementFactory.getThreadMXBean();
        long cpuStart = threads.getCurrentThreadCpuTime();
        long start = System.nanoTime();
        double count = 0;
        while (System.nanoTime() - start < length.toNanos()) {
            for (int key = 0; key < KEY_COUNT; key++) {
                call.accept(catalog, key);
            }
            count += KEY_COUNT;
        }
        return new HitTime((threads.getCurrentThreadCpuTime() - cpuStart) / count, (System.nanoTime() - start) / count);
    }

    private void countStaleReads(Team team) throws Exception {
        AtomicLong acknowledged = new AtomicLong();
        AtomicLong readCount = new AtomicLong();
        AtomicLong staleCount = new AtomicLong();
        ExecutorService threads = Executors.newCachedThreadPool();
        var readers = Stream.of(team.first, team.first, team.second, team.second).map(catalog -> threads.submit(() -> {
            while (!threads.isShutdown()) {
                long newest = acknowledged.get();
                staleCount.addAndGet(catalog.stock() < newest ? 1 : 0);
                readCount.incrementAndGet();
                Thread.sleep(1);
            }
            return true;
        })).toList();
        int evictionCount = options.roundCount * EVICTIONS_PER_ROUND;
        Random pauses = new Random(1);
        for (int i = 0; i < evictionCount; i++) {
            acknowledged.set((i % 2 == 0 ? team.first : team.second).restock());
            Thread.sleep(pauses.nextInt(EVICTION_PAUSE_MILLIS_MAX));
        }
        threads.shutdown();
        for (Future<?> reader : readers) {
            reader.get();
        }
        table.add("reads during " + evictionCount + " evictions", Table.WHOLE, team.system, readCount.doubleValue());
        table.add("stale reads", Table.WHOLE, team.system, staleCount.doubleValue());
    }
}
