package io.tenure.spring.session;

import io.tenure.Watch;
import io.tenure.internal.runtime.Blocking;
import io.tenure.internal.web.SessionListener;
import io.tenure.spring.internal.BackgroundTask;
import io.tenure.web.WebSession;
import io.tenure.web.WebSessionId;
import jakarta.servlet.ServletContext;
import jakarta.servlet.http.HttpSessionEvent;
import jakarta.servlet.http.HttpSessionIdListener;
import jakarta.servlet.http.HttpSessionListener;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import org.jspecify.annotations.Nullable;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.SmartLifecycle;
import org.springframework.session.events.SessionCreatedEvent;
import org.springframework.session.events.SessionDeletedEvent;
import org.springframework.session.events.SessionDestroyedEvent;
import org.springframework.session.events.SessionExpiredEvent;
import org.springframework.session.web.http.SessionEventHttpSessionListenerAdapter;

/** Publishes Spring Session's events for all sessions of the namespace, while the application runs. */
final class SessionEvents implements SmartLifecycle, SessionListener {
    /** For this long after the start, requests wait for the watch, so that the first sessions have events. */
    private static final long START_TIMEOUT_SECONDS = 10;

    private final TenureSessionRepository repository;
    /** If it is null, the listeners of the application decide. */
    private final @Nullable Boolean isEnabled;
    private final ConfigurableApplicationContext context;
    private final ScopedBeans scopedBeans;
    private volatile @Nullable BackgroundTask task;

    SessionEvents(TenureSessionRepository repository, TenureSessionProperties properties, ConfigurableApplicationContext context) {
        this.repository = repository;
        this.context = context;
        isEnabled = properties.events();
        scopedBeans = new ScopedBeans(repository, context.getBeanFactory());
    }

    /** Starts before the web server, and stops after it. */
    @Override
    public int getPhase() {
        return 0;
    }

    @Override
    public void start() {
        if (isEnabled == null ? scopedBeans.needEvents() || ListenerSearch.findsAny(context) : isEnabled) {
            CompletableFuture<Boolean> attempted = new CompletableFuture<>();
            task = new BackgroundTask("tenure-session-events", "publish the events of web sessions", () -> watch(attempted));
            repository.delayUntil(attempted.completeOnTimeout(false, START_TIMEOUT_SECONDS, TimeUnit.SECONDS));
        }
    }

    private void watch(CompletableFuture<Boolean> attempted) throws InterruptedException, ExecutionException {
        try (Watch watch = Blocking.await(() -> repository.internalStore().watchAsync(this))) {
            attempted.complete(true);
            watch.ended().get();
        } finally {
            attempted.complete(true);
        }
    }

    @Override
    public void stop() {
        BackgroundTask running = task;
        task = null;
        if (running != null) {
            running.close();
        }
    }

    @Override
    public boolean isRunning() {
        return task != null;
    }

    @Override
    public void created(WebSession session) {
        context.publishEvent(new SessionCreatedEvent(repository, repository.adapt(session)));
    }

    /** Spring Session has no event for this. Its adapter for listeners is the only public way to get an HttpSession. */
    @Override
    public void rotated(WebSessionId oldId, WebSession session) {
        var adapter = new SessionEventHttpSessionListenerAdapter(List.of(new HttpSessionListener() {
            @Override
            public void sessionCreated(HttpSessionEvent event) {
                context.getBeanProvider(HttpSessionIdListener.class).orderedStream()
                        .forEach(listener -> listener.sessionIdChanged(event, oldId.toString()));
            }
        }));
        adapter.setServletContext(context.getBean(ServletContext.class));
        adapter.onApplicationEvent(new SessionCreatedEvent(repository, repository.adapt(session)));
    }

    @Override
    public void deleted(WebSession session) {
        publishEnd(new SessionDeletedEvent(repository, ended(session)));
    }

    @Override
    public void expired(WebSession session) {
        publishEnd(new SessionExpiredEvent(repository, ended(session)));
    }

    private void publishEnd(SessionDestroyedEvent event) {
        try {
            context.publishEvent(event);
        } finally {
            scopedBeans.destroy(event.getSession());
        }
    }

    private TenureSession ended(WebSession last) {
        TenureSession session = repository.adapt(last);
        session.markEnded();
        return session;
    }
}
