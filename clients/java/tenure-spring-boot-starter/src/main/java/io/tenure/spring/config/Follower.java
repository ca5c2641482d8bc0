package io.tenure.spring.config;

import io.tenure.Tenure;
import io.tenure.config.ConfigReader;
import io.tenure.internal.config.ConfigView;
import io.tenure.internal.runtime.Blocking;
import io.tenure.internal.runtime.Clock;
import io.tenure.spring.internal.BackgroundTask;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import org.springframework.boot.context.event.ApplicationStartedEvent;
import org.springframework.context.ApplicationListener;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.event.ContextClosedEvent;
import org.springframework.core.Ordered;

/**
 * Passes each new version of the imported sets to an {@link Updater}, until the application closes. It has its own client, because the
 * application's client can have other settings, even from one of the sets.
 */
final class Follower implements ApplicationListener<ContextClosedEvent>, Ordered {
    private final ConfigurableApplicationContext context;
    private final Tenure client;
    private final Updater updater;
    private final List<BackgroundTask> tasks = new CopyOnWriteArrayList<>();
    private volatile boolean isClosed;

    private Follower(ApplicationStartedEvent started, Tenure client, List<ImportedSet> sets) {
        context = started.getApplicationContext();
        this.client = client;
        updater = new Updater(context, started.getSpringApplication(), sets);
    }

    static void start(ApplicationStartedEvent started, Tenure client, List<ImportedSet> sets) {
        Follower follower = new Follower(started, client, sets);
        follower.context.addApplicationListener(follower);
        sets.forEach(ImportedSet::saveCopy);
        sets.forEach(set -> follower.tasks.add(new BackgroundTask("tenure-config", "follow " + set.location, () -> follower.follow(set))));
    }

    private void follow(ImportedSet set) throws InterruptedException {
        CompletableFuture<ConfigReader> first = client.config(set.location.set).followAsync();
        // In an outage, the overrides of the version at the start must end too.
        while (set.latest.config() instanceof ConfigView known && known.nextEnd() < Clock.FOREVER && !first.isDone()) {
            updater.offer(set, known.asOf(Clock.now()));
            Thread.sleep(100);
        }
        try (ConfigReader reader = Blocking.await(() -> first)) {
            Semaphore changes = new Semaphore(0);
            reader.onChange(config -> changes.release());
            while (!isClosed) {
                updater.offer(set, reader.latest());
                // The reader does not report versions with the same values, but their overrides can differ.
                if (changes.tryAcquire(1, TimeUnit.SECONDS)) {
                    changes.drainPermits();
                }
            }
        }
    }

    /** A listener that fails before this one would keep it from running. */
    @Override
    public int getOrder() {
        return HIGHEST_PRECEDENCE;
    }

    @Override
    public boolean supportsAsyncExecution() {
        return false;
    }

    @Override
    public void onApplicationEvent(ContextClosedEvent event) {
        // The events of child contexts arrive here too.
        if (event.getApplicationContext().equals(context)) {
            isClosed = true;
            tasks.forEach(BackgroundTask::close);
            client.close();
        }
    }
}
