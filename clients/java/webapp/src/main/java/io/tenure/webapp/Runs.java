package io.tenure.webapp;

import java.time.Duration;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockExtender;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.LockingTaskExecutor;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;

/** Runs a task under ShedLock, as a scheduler would. */
@RestController
class Runs {
    private static final Duration AT_MOST = Duration.ofHours(1);

    private final LockingTaskExecutor executor;

    Runs(LockProvider provider) {
        executor = new DefaultLockingTaskExecutor(provider);
    }

    @PostMapping(path = "/run", produces = "text/plain")
    String run(@RequestParam String task, @RequestParam("at_least_ms") long atLeastMillis) throws Throwable {
        Duration atLeast = Duration.ofMillis(atLeastMillis);
        boolean hasRun = executor.executeWithLock(() -> {
            LockExtender.extendActiveLock(AT_MOST, atLeast);
            return true;
        }, new LockConfiguration(ClockProvider.now(), task, AT_MOST, atLeast)).wasExecuted();
        return hasRun ? "ran" : "skipped";
    }
}
