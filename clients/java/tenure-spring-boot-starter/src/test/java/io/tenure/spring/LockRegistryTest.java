package io.tenure.spring;

import static io.tenure.spring.Applications.eventually;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.HeldLock;
import io.tenure.InvalidArgumentException;
import io.tenure.Tenure;
import io.tenure.ThreadLock;
import io.tenure.spring.integration.TenureLockRegistry;
import io.tenure.testing.TenureServer;
import java.lang.ref.WeakReference;
import java.lang.reflect.Method;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.locks.Lock;
import org.junit.jupiter.api.Assumptions;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.springframework.integration.leader.DefaultCandidate;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.integration.support.locks.ExpirableLockRegistry;
import org.springframework.util.ClassUtils;

/** The registry, alone and under the leader election of Spring Integration. */
class LockRegistryTest {
    @AutoClose
    private static final TenureServer SERVER = TenureServer.start();

    @AutoClose
    private final Tenure first = Applications.client(SERVER);

    @AutoClose
    private final Tenure second = Applications.client(SERVER);

    private final ExpirableLockRegistry registry = new TenureLockRegistry(first, "locks/");

    @Test
    void neverEvictsAHeldLock() {
        Applications.on(SERVER).withPropertyValues("tenure.integration.prefix=shop/").run(context -> {
            ExpirableLockRegistry locks = context.getBean(ExpirableLockRegistry.class);
            assertThat(locks.obtain(17).tryLock()).isTrue();
            locks.expireUnusedOlderThan(-1);
            assertThat(second.lock("shop/17").tryAcquire()).isNull();
            locks.obtain("17").unlock();
            second.lock("shop/17").tryAcquire().close();
        });
    }

    @Test
    void keepsNoUnusedLock() {
        WeakReference<Lock> unused = useOnce();
        eventually().until(() -> {
            System.gc();
            return unused.get() == null;
        });
        assertThat(first.list("locks/once")).isEmpty();
    }

    private WeakReference<Lock> useOnce() {
        Lock lock = registry.obtain("once");
        assertThat(lock.tryLock()).isTrue();
        lock.unlock();
        return new WeakReference<>(lock);
    }

    @Test
    void differentNamesNeverBlockEachOther() {
        // "Aa" and "BB" have the same hash code.
        assertThat(List.of("Aa", "a/b", "a/", "a//b")).allMatch(name -> registry.obtain(name).tryLock());
        assertThat(List.of("BB", "a", "a/b/c", ""))
                .allMatch(name -> CompletableFuture.supplyAsync(registry.obtain(name)::tryLock, task -> new Thread(task).start()).join());
        List.of("Aa", "a/b", "a/", "a//b").forEach(name -> registry.obtain(name).unlock());
    }

    @Test
    void refusesKeysThatIdentifyNothing() {
        assertThatThrownBy(() -> registry.obtain(null)).isInstanceOf(InvalidArgumentException.class);
        assertThatThrownBy(() -> registry.obtain(new byte[1])).isInstanceOf(InvalidArgumentException.class).hasMessageContaining("byte[]");
    }

    @Test
    void aLeaderStepsDownAfterALossAndCanLeadAgain() throws InterruptedException {
        LockRegistryLeaderInitiator initiator = new LockRegistryLeaderInitiator(registry, new DefaultCandidate("first", "boss"));
        initiator.setHeartBeatMillis(100);
        initiator.start();
        try {
            eventually().until(() -> initiator.getContext().isLeader());
            CompletableFuture<HeldLock> rival = second.lock("locks/boss").acquireAsync();
            eventually().until(() -> second.list("locks/boss/").size() == 2);
            eventually().during(Duration.ofMillis(400)).until(() -> initiator.getContext().isLeader() && !rival.isDone());
            SERVER.run("lock", "break", "locks/boss");
            eventually().until(() -> !initiator.getContext().isLeader());
            rival.join().close();
            eventually().until(() -> initiator.getContext().isLeader());
        } finally {
            initiator.destroy();
        }
        second.lock("locks/boss").acquire(Duration.ofMinutes(1)).close();
    }

    @Test
    void locksHaveTheTtlsOfVersion7() throws Exception {
        String name = "org.springframework.integration.support.locks.DistributedLock";
        Assumptions.assumeTrue(ClassUtils.isPresent(name, null), "it needs Boot 4");
        Class<?> type = Class.forName(name);
        ThreadLock lock = (ThreadLock) registry.obtain("ttl");
        type.getMethod("lock", Duration.class).invoke(lock, Duration.ofHours(1));
        Method tryLock = type.getMethod("tryLock", Duration.class, Duration.class);
        assertThat(tryLock.invoke(lock, Duration.ZERO, Duration.ofMillis(1))).isEqualTo(true);
        assertThat(tryLock.invoke(registry.obtain("brief"), Duration.ZERO, Duration.ofMillis(100))).isEqualTo(true);
        second.lock("locks/brief").acquire(Duration.ofMinutes(1)).close();
        assertThat(lock.held().isHeld()).isTrue();
        assertThatThrownBy(() -> tryLock.invoke(lock, Duration.ZERO, null)).hasCauseInstanceOf(InvalidArgumentException.class);
        lock.unlock();
        lock.unlock();
    }
}
