package io.tenure;

import static io.tenure.support.Waiting.TIMEOUT;
import static io.tenure.support.Waiting.nextOf;
import static io.tenure.support.Waiting.resultOf;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.internal.runtime.Clock;
import io.tenure.support.Jvm;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import org.jspecify.annotations.Nullable;
import org.junit.jupiter.api.Test;

/** The client works again after the heap was full. */
class FullHeapTest extends ServerFixture {
    @Test
    void holdersAreToldAndLaterCallsWork() throws Exception {
        ProcessBuilder command = Jvm.command(Application.class, server.endpoint());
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

    static final class Application {
        private static volatile Object @Nullable [] ballast;

        private Application() {}

        public static void main(String[] arguments) throws Exception {
            try (Tenure client = Tenure.builder().endpoints(arguments[0]).requestTimeout(TIMEOUT).sessionTtl(SHORT).build()) {
                BlockingQueue<KeyEvent> changes = new LinkedBlockingQueue<>();
                client.watch("key", changes::add);
                DistributedLock lock = client.lock("lock");
                HeldLock held = lock.acquire();
                BlockingQueue<Loss> losses = new LinkedBlockingQueue<>();
                held.onLost(losses::add);
                CompletableFuture<HeldLock> waiter = lock.acquireAsync();
                awaitRenewals(client, 2);
                while (held.isHeld()) {
                    fillHeap();
                    client.pingAsync().exceptionally(error -> "").join();
                }
                nextOf(losses);
                assertThatThrownBy(() -> resultOf(waiter)).hasMessageContaining("ran out of memory");
                // This also shows that the first session is no longer renewed.
                lock.acquire().txn().put("key", "").commit();
                nextOf(changes);
                awaitRenewals(client, 1);
            }
        }

        /** Keeps the heap full for longer than the client's timers sleep. */
        private static void fillHeap() {
            int size = 1 << 16;
            long end = System.nanoTime() + 2 * Clock.SECOND;
            while (size > 0 || System.nanoTime() < end) {
                try {
                    ballast = new Object[] {ballast, new byte[size]};
                } catch (OutOfMemoryError e) {
                    size /= 16;
                }
            }
            ballast = null;
        }
    }
}
