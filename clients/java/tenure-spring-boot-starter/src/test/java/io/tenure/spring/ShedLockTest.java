package io.tenure.spring;

import static io.tenure.spring.Applications.eventually;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.InvalidArgumentException;
import io.tenure.LeaseFilter;
import io.tenure.LeaseInfo;
import io.tenure.Tenure;
import io.tenure.spring.shedlock.TenureLockProvider;
import io.tenure.testing.TenureServer;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicInteger;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;

/** The contract of ShedLock's providers. */
class ShedLockTest {
    private static final Duration HOUR = Duration.ofHours(1);

    @AutoClose
    private static final TenureServer SERVER = TenureServer.start();

    @AutoClose
    private final Tenure tenure = Applications.client(SERVER);

    @EnableSchedulerLock(defaultLockAtMostFor = "1h")
    static class Enabled {}

    static class Job {
        @SchedulerLock(name = "job", lockAtLeastFor = "10m")
        public void run(Runnable work) {
            work.run();
        }
    }

    private Optional<SimpleLock> lock(String name, Duration atMost) {
        return new TenureLockProvider(tenure, "shedlock/").lock(new LockConfiguration(ClockProvider.now(), name, atMost, Duration.ZERO));
    }

    private List<Duration> remaining(String name) {
        return tenure.leases(LeaseFilter.live().resource("shedlock/" + name)).stream().map(LeaseInfo::remaining).toList();
    }

    @Test
    void excludesOthersUntilTheUnlock() {
        SimpleLock lock = lock("plain", HOUR).orElseThrow();
        assertThat(lock("plain", HOUR)).isEmpty();
        lock.unlock();
        assertThat(lock("plain", HOUR)).isPresent();
    }

    @Test
    void expiresAndALateUnlockKeepsTheNextHolder() {
        SimpleLock late = lock("short", Duration.ofMillis(1)).orElseThrow();
        eventually().until(() -> lock("short", HOUR).isPresent());
        late.unlock();
        assertThat(lock("short", HOUR)).isEmpty();
    }

    @Test
    void lockAtLeastForOutlivesTheApplication() {
        AtomicInteger runs = new AtomicInteger();
        for (int i = 0; i < 2; i++) {
            Applications.on(SERVER, Enabled.class, Job.class).run(context -> context.getBean(Job.class).run(runs::incrementAndGet));
        }
        assertThat(runs).hasValue(1);
        assertThat(remaining("job")).singleElement().matches(time -> time.toMinutes() <= 10);
    }

    @Test
    void extendsOnlyAHeldLock() {
        SimpleLock lock = lock("long", HOUR).orElseThrow().extend(Duration.ofHours(3), Duration.ZERO).orElseThrow();
        assertThat(remaining("long")).singleElement().matches(time -> time.toHours() >= 2);
        SERVER.run("lock", "break", "shedlock/long");
        assertThat(lock.extend(HOUR, Duration.ZERO)).isEmpty();
        SimpleLock expired = lock("expired", Duration.ZERO).orElseThrow();
        eventually().until(() -> remaining("expired").isEmpty());
        assertThat(expired.extend(HOUR, Duration.ZERO)).isEmpty();
    }

    @Test
    void aLateCopyOfAnExtensionNeitherShortensNorRestoresTheLock() {
        SimpleLock first = lock("copied", HOUR).orElseThrow().extend(HOUR, Duration.ZERO).orElseThrow();
        long leaseId = tenure.leases(LeaseFilter.live().resource("shedlock/copied")).get(0).id();
        Runnable lateCopy = () -> tenure.renew(leaseId, HOUR);
        SimpleLock second = first.extend(Duration.ofHours(3), Duration.ofMinutes(10)).orElseThrow();
        lateCopy.run();
        assertThat(remaining("copied")).singleElement().matches(time -> time.toHours() >= 2);
        second.unlock();
        lateCopy.run();
        assertThat(remaining("copied")).singleElement().matches(time -> time.toMinutes() <= 10);
    }

    @Test
    void anErrorDoesNotCountAsAHeldLock() {
        assertThatThrownBy(() -> lock("a//b", HOUR)).isInstanceOf(InvalidArgumentException.class);
    }

    @Test
    void aShorterExtensionKeepsTheTime() {
        assertThat(lock("kept", HOUR).orElseThrow().extend(Duration.ofMillis(100), Duration.ZERO)).isPresent();
        assertThat(remaining("kept")).singleElement().matches(time -> time.toMinutes() >= 30);
    }
}
