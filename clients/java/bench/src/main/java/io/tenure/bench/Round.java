package io.tenure.bench;

import static java.util.concurrent.TimeUnit.NANOSECONDS;

import io.tenure.bench.Client.Mutex;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.IntStream;

/** Threads compete for one lock for a fixed time. The round fails if two of them hold it at once. */
final class Round {
    /** Both are per second. A handover is an acquisition by another thread than the last holder. */
    record Result(double acquisitions, double handovers) {}

    private static final int NOBODY = -1;
    /** Holders could hardly overlap in an empty critical section. */
    private static final long WORK_NANOS = 10_000;
    private static final Duration TIMEOUT = Duration.ofMinutes(2);

    private final AtomicInteger holder = new AtomicInteger(NOBODY);
    private final AtomicInteger lastHolder = new AtomicInteger(NOBODY);
    private final AtomicLong acquisitionCount = new AtomicLong();
    private final AtomicLong handoverCount = new AtomicLong();
    private final List<Mutex> contenders;
    private final Duration time;

    Round(List<Mutex> contenders, Duration time) {
        this.contenders = contenders;
        this.time = time;
    }

    Result run(ExecutorService threads) throws Exception {
        long end = System.nanoTime() + time.toNanos();
        List<Future<Boolean>> tasks = IntStream.range(0, contenders.size()).mapToObj(id -> threads.submit(() -> compete(id, end))).toList();
        for (Future<Boolean> wasAlone : tasks) {
            if (!wasAlone.get(time.plus(TIMEOUT).toNanos(), NANOSECONDS)) {
                throw new IllegalStateException("two threads held the lock at once");
            }
        }
        double seconds = time.toNanos() / 1e9;
        return new Result(acquisitionCount.get() / seconds, handoverCount.get() / seconds);
    }

    /** Returns whether this contender was always the only holder. */
    private boolean compete(int id, long end) throws Exception {
        Mutex mutex = contenders.get(id);
        boolean wasAlone = true;
        while (System.nanoTime() - end < 0) {
            mutex.lock().run();
            wasAlone &= holder.getAndSet(id) == NOBODY;
            long acquired = System.nanoTime();
            if (acquired - end < 0) {
                count(id);
            }
            while (contenders.size() > 1 && System.nanoTime() - acquired < WORK_NANOS) {
                Thread.onSpinWait();
            }
            wasAlone &= holder.getAndSet(NOBODY) == id;
            mutex.unlock().run();
        }
        return wasAlone;
    }

    private void count(int id) {
        acquisitionCount.incrementAndGet();
        int last = lastHolder.getAndSet(id);
        if (last != id && last != NOBODY) {
            handoverCount.incrementAndGet();
        }
    }
}
