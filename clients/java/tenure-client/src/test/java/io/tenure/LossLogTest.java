package io.tenure;

import static io.tenure.support.Waiting.TIMEOUT;
import static io.tenure.support.Waiting.eventually;
import static java.time.Duration.ofMillis;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.support.Jvm;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;

/** Losses are logged, even if the program ends right afterwards. */
class LossLogTest extends ServerFixture {
    @Test
    void aLossIsLoggedBeforeItsCallbackRuns() throws Exception {
        assertThat(Jvm.run(ExitsAtLoss.class, server.endpoint(), name, "slow")).contains("logged: ").contains(name);
    }

    @Test
    void aBlockedLoggerDoesNotStopTheCallback() throws Exception {
        assertThat(Jvm.run(ExitsAtLoss.class, server.endpoint(), name, "blocked")).doesNotContain("logged: ");
    }

    @Test
    void aShutdownHookReportsTheLockThatItLeavesToExpire() throws Exception {
        assertThat(Jvm.run(ClosesInHook.class, server.endpoint(), name)).contains("expire: its work still runs");
    }

    private static Tenure connectTo(String endpoint) {
        return Tenure.builder().endpoints(endpoint).requestTimeout(TIMEOUT).sessionTtl(LONG).closeTimeout(ofMillis(50)).build();
    }

    static final class ExitsAtLoss {
        private ExitsAtLoss() {}

        public static void main(String[] arguments) throws InterruptedException {
            Tenure client = connectTo(arguments[0]);
            Logger.getLogger("io.tenure").setFilter(entry -> {
                if (arguments[2].equals("blocked")) {
                    new Semaphore(0).acquireUninterruptibly();
                }
                LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(50));
                System.out.println("logged: ".concat(entry.getMessage()));
                return false;
            });
            client.lock(arguments[1]).acquire().onLost(loss -> Runtime.getRuntime().halt(0));
            client.txn().deletePrefix(arguments[1] + "/").commit();
            new CountDownLatch(1).await();
        }
    }

    static final class ClosesInHook {
        private ClosesInHook() {}

        public static void main(String[] arguments) {
            Tenure client = connectTo(arguments[0]);
            client.lock(arguments[1]).acquireAsync().join();
            Runtime.getRuntime().addShutdownHook(new Thread(() -> {
                eventually(() -> assertThat(Logger.getLogger("").getHandlers()).isEmpty());
                client.close();
            }));
        }
    }
}
