package io.tenure;

import static io.tenure.support.Waiting.TIMEOUT;
import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.nextOf;
import static io.tenure.support.Waiting.resultOf;
import static java.lang.reflect.Proxy.newProxyInstance;
import static java.time.Duration.ofMillis;
import static java.util.Objects.requireNonNull;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatCode;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.cache.Cache;
import io.tenure.cache.CacheOptions;
import io.tenure.internal.leases.RunningWork;
import io.tenure.internal.locks.AnnotatedWork;
import io.tenure.internal.runtime.Blocking;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Log;
import io.tenure.internal.runtime.Loop;
import io.tenure.services.Check;
import io.tenure.services.Health;
import io.tenure.services.Instance;
import io.tenure.services.InstanceList;
import io.tenure.services.Service;
import io.tenure.support.Jvm;
import java.lang.reflect.Field;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import org.jspecify.annotations.Nullable;
import org.junit.jupiter.api.Test;
import org.junit.platform.commons.support.ReflectionSupport;

/** The client works again after the heap was full. */
class FullHeapTest extends ServerFixture {
    @Test
    void holdersAreToldAndLaterCallsWork() throws Exception {
        runInSmallHeap(Application.class);
    }

    @Test
    void registrationsAndFollowersContinue() throws Exception {
        runInSmallHeap(Followers.class);
    }

    @Test
    void aTaskThatCannotReportItsErrorFailsItsCall() throws Exception {
        runInSmallHeap(GreedyTask.class);
    }

    @Test
    void aCallbackThatStartsInAFullHeapRuns() throws Exception {
        runInSmallHeap(LateCallback.class);
    }

    @Test
    void anInterruptNeedsNoMemory() throws Exception {
        runInSmallHeap(LateInterrupt.class);
    }

    /** Several threads can report the same full heap, one after the other. The program may have continued after the first repair. */
    @Test
    void aCallThatWaitsForARepairSucceeds() throws Exception {
        Loop loop = new Loop();
        try {
            CompletableFuture<String> call = new CompletableFuture<>();
            loop.execute(() -> {
                loop.noteError(new OutOfMemoryError());
                Futures.forward(loop.submit(() -> CompletableFuture.completedFuture("result")), call);
            });
            assertThat(resultOf(call)).isEqualTo("result");
        } finally {
            loop.close(Clock.SECOND, () -> {});
        }
    }

    @Test
    void aQueuedCallAcquiresNothingAfterItsCallerRanOutOfMemory() throws Exception {
        runInSmallHeap(LostCaller.class);
    }

    private void runInSmallHeap(Class<?> main) throws Exception {
        ProcessBuilder command = Jvm.command(main, server.endpoint());
        command.command().add(1, "-Xmx24m");
        Jvm.run(command);
    }

    @Test
    void anErrorInCodeOfTheProgramCostsNoLock() throws Exception {
        HeldLock held = tenure.lock(name).acquire();
        assertFails(TenureException.class, "too large", () -> tenure.cache(name + "-", LONG).getOrFill(name + "-key", LONG, () -> {
            throw new OutOfMemoryError("too large");
        }));
        held.txn().put(name, "").commit();
    }

    /** The heap fills after the loop has handed a callback to its thread. */
    static final class LateCallback {
        private LateCallback() {}

        /** It passes no hold: that needs a client, whose threads would free memory. */
        public static void main(String[] arguments) {
            RunningWork work = new RunningWork();
            AtomicInteger calls = new AtomicInteger();
            Runnable callback = calls::incrementAndGet;
            Application.runInFullHeap(() -> work.runCallback(null, callback));
            assertThat(calls).hasValue(1);
        }
    }

    static final class LateInterrupt {
        private LateInterrupt() {}

        public static void main(String[] arguments) {
            AtomicReference<Runnable> interrupt = new AtomicReference<>();
            InvocationHandler lock = (proxy, method, values) -> {
                if (method.getName().equals("onAtRisk")) {
                    interrupt.set((Runnable) values[0]);
                }
                return null;
            };
            Class<?>[] types = {HeldLock.class};
            AnnotatedWork.interruptAtRisk((HeldLock) newProxyInstance(HeldLock.class.getClassLoader(), types, lock));
            Application.runInFullHeap(requireNonNull(interrupt.get()));
            assertThat(Thread.interrupted()).isTrue();
        }
    }

    /** The loop has no timers, so only the thread of the task notices the full heap. */
    static final class GreedyTask {
        private static volatile boolean isWaiting;
        private static volatile boolean isFull;

        private GreedyTask() {}

        public static void main(String[] arguments) throws Exception {
            Loop loop = new Loop();
            // The first use of a class needs memory.
            LockSupport.parkNanos(1);
            CompletableFuture.completedFuture("").join();
            CompletableFuture<Object> call = loop.submit(() -> loop.offload(() -> {
                while (!isWaiting) {
                    LockSupport.parkNanos(50 * Clock.MILLISECOND);
                }
                Application.takeAllMemory();
                isFull = true;
                return new byte[1 << 20];
            }));
            isWaiting = true;
            // Other ways to wait need memory. If a slow loop notices the full heap first, the task would fill it again.
            while (!isFull || (!loop.isDamaged() && !call.isDone())) {
                LockSupport.parkNanos(50 * Clock.MILLISECOND);
            }
            Application.ballast = null;
            assertThatThrownBy(() -> resultOf(call)).isInstanceOf(TenureException.class);
        }
    }

    /** The caller gets the error while the loop is busy, so the repair comes before its call starts. */
    static final class LostCaller {
        private static volatile boolean isBusy = true;

        private LostCaller() {}

        public static void main(String[] arguments) throws Exception {
            Loop loop = new Loop();
            // The first use of a class needs memory.
            LockSupport.parkNanos(1);
            Blocking.join(loop.submit(Futures::done));
            loop.execute(() -> {
                while (isBusy) {
                    LockSupport.parkNanos(50 * Clock.MILLISECOND);
                }
            });
            AtomicInteger held = new AtomicInteger();
            CompletableFuture<Integer> call =
                    loop.submit(cancelled -> CompletableFuture.completedFuture(held.incrementAndGet()), lock -> held.decrementAndGet());
            Application.runInFullHeap(() -> Blocking.join(call));
            assertThat(loop.isDamaged()).isTrue();
            isBusy = false;
            resultOf(loop.submit(Futures::done));
            assertThat(held).hasValue(0);
        }
    }

    static final class Followers {
        private static volatile int version;

        private Followers() {}

        public static void main(String[] arguments) throws Exception {
            try (Tenure client = Tenure.builder().endpoints(arguments[0]).requestTimeout(TIMEOUT).build()) {
                Check check = Check.of(() -> version % 2 == 0 ? Health.passing("") : Health.critical("")).every(ofMillis(50));
                client.services().register(Service.of("api", "127.0.0.1").check(check));
                AtomicReference<List<Instance>> listed = new AtomicReference<>();
                InstanceList instances = client.services().follow("api");
                instances.onChange(listed::set);
                AtomicInteger configured = new AtomicInteger(-1);
                client.config("app").put("version", -1);
                client.config("app").follow().onChange(config -> configured.set(config.getInt("version", -1)));
                Cache cache = client.cache("cached/", ofMillis(300));
                client.allowCaches("strict/");
                Cache strict = client.cache("strict/", CacheOptions.strict(SHORT).limit(10));

                for (int i = 0; i < 3; i++) {
                    version = i;
                    client.config("app").put("version", i);
                    long start = System.nanoTime();
                    long revision = client.put("strict/key", "");
                    eventually(() -> {
                        assertThat(configured).hasValue(version);
                        assertThat(instances.healthy()).hasSize(1 - version % 2);
                        assertThat(listed.get()).hasSize(1).isEqualTo(instances.all());
                        assertThat(cache.age().toNanos()).isLessThan(System.nanoTime() - start);
                        assertThat(requireNonNull(strict.get("strict/key")).modRevision()).isEqualTo(revision);
                        assertThat(strict.cachedCount()).isOne();
                    });
                    if (i == 0) {
                        loseTimers(client);
                    } else if (i == 1) {
                        // This starts a round of the reader.
                        client.config("app").put("version", -1);
                        Application.fillHeap();
                    }
                    eventually(() -> assertThatCode(client::ping).doesNotThrowAnyException());
                }
            }
        }

        /** A full heap aborts only the steps that happen to be due. This simulates that it aborts all. */
        private static void loseTimers(Tenure client) throws Exception {
            Field field = Client.class.getDeclaredField("loop");
            field.setAccessible(true);
            Loop loop = (Loop) field.get(client);
            // Netty's classes have other names in the jar.
            ExecutorService netty = (ExecutorService) Loop.class.getField("netty").get(loop);
            Method cancel = ReflectionSupport.findMethod(netty.getClass(), "cancelScheduledTasks").get();
            netty.submit(() -> {
                ReflectionSupport.invokeMethod(cancel, netty);
                loop.noteError(new OutOfMemoryError());
            }).get();
        }
    }

    static final class Application {
        private static volatile Object @Nullable [] ballast;

        private Application() {}

        public static void main(String[] arguments) throws Exception {
            try (Tenure client = Tenure.builder().endpoints(arguments[0]).requestTimeout(TIMEOUT).sessionTtl(SHORT).build()) {
                BlockingQueue<KeyEvent> changes = new LinkedBlockingQueue<>();
                client.watch("key", changes::add);
                DistributedLock lock = client.lock("lock");
                CompletableFuture<HeldLock> waiter = loseInFullHeap(client, lock);
                // On a busy machine, the pauses alone can end the session before an error hits the client.
                while (resultOf(waiter.handle((next, error) -> error == null))) {
                    waiter.join().closeAsync().exceptionally(error -> null).join();
                    waiter = loseInFullHeap(client, lock);
                }
                assertThatThrownBy(waiter::join).hasMessageContaining("ran out of memory");
                // This also shows that the first session is no longer renewed.
                try (HeldLock held = lock.acquire()) {
                    held.txn().put("key", "").commit();
                    nextOf(changes);
                    awaitRenewals(client, 1);
                }
            }
        }

        /** Returns a call that was waiting for the lock. */
        private static CompletableFuture<HeldLock> loseInFullHeap(Tenure client, DistributedLock lock) throws InterruptedException {
            HeldLock held = lock.acquire();
            // The callback can run while the heap is full, so it must not need memory.
            AtomicReference<Loss> loss = new AtomicReference<>();
            held.onLost(loss::set);
            CompletableFuture<HeldLock> waiter = lock.acquireAsync();
            awaitRenewals(client, 2);
            while (held.isHeld()) {
                fillHeap();
                client.pingAsync().exceptionally(error -> "").join();
            }
            eventually(() -> assertThat(loss.get()).isNotNull());
            assertThat(requireNonNull(loss.get()).kind()).isEqualTo(Loss.Kind.DEADLINE_PASSED);
            return waiter;
        }

        /** Keeps the heap full for longer than the client's timers sleep. */
        private static void fillHeap() {
            takeAllMemory();
            ballast = null;
        }

        private static void runInFullHeap(Runnable task) {
            // The first use of a class needs memory.
            Log.catching(() -> {});
            takeAllMemory();
            Log.catching(task);
            ballast = null;
        }

        private static void takeAllMemory() {
            int size = 1 << 16;
            long end = System.nanoTime() + 2 * Clock.SECOND;
            while (size > 0 || System.nanoTime() < end) {
                try {
                    ballast = new Object[] {ballast, new byte[size]};
                } catch (OutOfMemoryError e) {
                    size /= 16;
                }
            }
        }
    }
}
