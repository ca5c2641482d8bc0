package io.tenure.spring.session;

import static java.util.Objects.requireNonNull;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.Tenure;
import io.tenure.testing.TenureServer;
import io.tenure.web.WebContent;
import io.tenure.web.WebSessionId;
import io.tenure.web.WebSessions;
import io.tenure.web.WebToken;
import jakarta.annotation.PreDestroy;
import java.io.Serializable;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.WebApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ApplicationListener;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.context.event.EventListener;
import org.springframework.security.authentication.UsernamePasswordAuthenticationToken;
import org.springframework.security.core.context.SecurityContextImpl;
import org.springframework.security.core.session.SessionDestroyedEvent;
import org.springframework.security.core.session.SessionIdChangedEvent;
import org.springframework.security.core.session.SessionRegistry;
import org.springframework.security.core.session.SessionRegistryImpl;
import org.springframework.security.web.session.HttpSessionEventPublisher;
import org.springframework.session.events.AbstractSessionEvent;
import org.springframework.session.events.SessionCreatedEvent;
import org.springframework.session.events.SessionDeletedEvent;
import org.springframework.session.events.SessionExpiredEvent;
import org.springframework.web.context.WebApplicationContext;
import org.springframework.web.context.annotation.SessionScope;

/** Spring's events for sessions, and namespaces, with a user who may use only the namespace. */
class SessionEventsTest {
    @AutoClose
    private static TenureServer server;
    @AutoClose
    private static Tenure tenure;

    static class Recorder {
        final BlockingQueue<Object> events = new LinkedBlockingQueue<>();

        <T> T next(Class<T> type) throws InterruptedException {
            return type.cast(requireNonNull(events.poll(1, TimeUnit.MINUTES), "no event has arrived"));
        }
    }

    static class SessionRecorder extends Recorder {
        @EventListener
        void record(AbstractSessionEvent event) {
            events.add(event);
        }
    }

    static class SecurityRecorder extends Recorder {
        @EventListener({SessionDestroyedEvent.class, SessionIdChangedEvent.class})
        void record(Object event) {
            events.add(event);
        }
    }

    static class LambdaListener {
        @Bean
        ApplicationListener<SessionExpiredEvent> listener() {
            return event -> {};
        }
    }

    @SessionScope
    static class Cart implements Serializable {
        private static final long serialVersionUID = 1;
        private static final AtomicInteger RELEASED = new AtomicInteger();

        @PreDestroy
        void release() {
            RELEASED.incrementAndGet();
        }
    }

    @Import(Cart.class)
    static class Carts {}

    @BeforeAll
    static void start() {
        server = TenureServer.start();
        server.run("role", "add", "shop");
        server.run("role", "grant-permission", "shop", "readwrite", "/web-sessions/shop/", "--prefix");
        server.run("user", "add", "shop:secret", "--role", "shop");
        server.run("user", "add", "root:other");
        server.run("auth", "enable");
        tenure = Tenure.builder().endpoints(server.endpoint()).login("shop", "secret").requestTimeout(Duration.ofMinutes(1)).build();
        tenure.ping();
    }

    private static WebApplicationContextRunner application(String... properties) {
        return new WebApplicationContextRunner().withConfiguration(AutoConfigurations.of(TenureSessionAutoConfiguration.class))
                .withInitializer(context -> context.getBeanFactory().registerSingleton("tenure", tenure))
                .withPropertyValues("tenure.web-sessions.namespace=shop").withPropertyValues(properties);
    }

    private static void awaitWatch(ApplicationContext context) {
        context.getBean(TenureSessionRepository.class).createSession();
    }

    @Test
    void eventsHaveTheContentAndANewIdOrLeaseIsNoEnd() {
        application().withBean(SessionRecorder.class).run(context -> {
            Recorder recorder = context.getBean(Recorder.class);
            awaitWatch(context);
            WebSessions store = tenure.webSessions("shop");
            WebSessionId first = store.create(WebToken.random(), WebContent.of("alice").with("cart", "tea")).id();
            WebSessionId second = store.rotate(first, WebToken.random()).id();
            store.change(second, content -> content.with("cart", "cake").withIdle(Duration.ofMinutes(10)));
            store.end(second);
            store.create(WebToken.random(), WebContent.of("bob").with("cart", "milk").withIdle(Duration.ofSeconds(1)));

            assertThat(recorder.next(SessionCreatedEvent.class).getSessionId()).isEqualTo(first.toString());
            TenureSession deleted = recorder.next(SessionDeletedEvent.class).getSession();
            assertThat(deleted.getId()).isEqualTo(second.toString());
            assertThat(deleted.<String>getAttribute("cart")).isEqualTo("cake");
            recorder.next(SessionCreatedEvent.class);
            assertThat(recorder.next(SessionExpiredEvent.class).getSession().<String>getAttribute("cart")).isEqualTo("milk");
        });
    }

    @Test
    void anEndWithoutAKnownCauseCountsAsADeletion() {
        WebSessionId id = tenure.webSessions("shop").create(WebToken.random(), WebContent.anonymous()).id();
        application().withBean(SessionRecorder.class).run(context -> {
            awaitWatch(context);
            tenure.delete("/web-sessions/shop/sessions/" + id);
            assertThat(context.getBean(Recorder.class).next(SessionDeletedEvent.class).getSessionId()).isEqualTo(id.toString());
        });
    }

    @Test
    void springSecurityLearnsOfNewIdsAndEnds() {
        application().withBean(HttpSessionEventPublisher.class).withBean(SecurityRecorder.class).run(context -> {
            context.getServletContext().setAttribute(WebApplicationContext.ROOT_WEB_APPLICATION_CONTEXT_ATTRIBUTE, context);
            TenureSessionRepository repository = context.getBean(TenureSessionRepository.class);
            var login = new SecurityContextImpl(UsernamePasswordAuthenticationToken.authenticated("alice", "", List.of()));
            TenureSession session = repository.createSession();
            session.setAttribute("SPRING_SECURITY_CONTEXT", login);
            repository.save(session);
            String oldId = session.getId();
            repository.deleteById(session.changeSessionId());

            Recorder recorder = context.getBean(Recorder.class);
            assertThat(recorder.next(SessionIdChangedEvent.class).getOldSessionId()).isEqualTo(oldId);
            assertThat(recorder.next(SessionDestroyedEvent.class).getSecurityContexts()).containsExactly(login);
        });
    }

    @Test
    void onlyApplicationsThatListenHaveAWatch() {
        assertWatches(application(), false);
        assertWatches(application().withUserConfiguration(Carts.class), true);
        assertWatches(application().withUserConfiguration(LambdaListener.class), true);
        assertWatches(application("tenure.web-sessions.events=true"), true);
        assertWatches(application("tenure.web-sessions.events=false").withBean(SessionRecorder.class), false);
        assertThat(Thread.getAllStackTraces().keySet()).extracting(Thread::getName).doesNotContain("tenure-session-events");
    }

    private static void assertWatches(WebApplicationContextRunner application, boolean expected) {
        application.run(context -> assertThat(context.getBean(SessionEvents.class).isRunning()).isEqualTo(expected));
    }

    @Test
    void anApplicationWithoutANamespaceDoesNotStart() {
        new WebApplicationContextRunner().withConfiguration(AutoConfigurations.of(TenureSessionAutoConfiguration.class))
                .withBean(Tenure.class, server::client)
                .run(context -> assertThat(context).getFailure().rootCause().hasMessageContaining("set tenure.web-sessions.namespace"));
    }

    @Test
    void emptyNamespacesAndForeignSessionsAreRefused() {
        application("tenure.web-sessions.namespace=")
                .run(context -> assertThat(context).getFailure().rootCause().hasMessageContaining("namespace"));
        application().run(shop -> application("tenure.web-sessions.namespace=wiki").run(wiki -> {
            TenureSession session = shop.getBean(TenureSessionRepository.class).createSession();
            assertThatThrownBy(() -> wiki.getBean(TenureSessionRepository.class).save(session)).hasMessageContaining("another namespace");
        }));
    }

    @Test
    void oneInstanceDestroysTheBeansOfAnEndedSession() {
        var shop = application("tenure.web-sessions.allowed-classes=" + Cart.class.getName())
                .withUserConfiguration(Carts.class).withBean(SessionRecorder.class);
        shop.run(first -> shop.run(second -> {
            awaitWatch(second);
            TenureSessionRepository repository = first.getBean(TenureSessionRepository.class);
            TenureSession session = repository.createSession();
            session.setAttribute("scopedTarget." + Cart.class.getName(), new Cart());
            repository.save(session);
            repository.deleteById(session.getId());
            // The event of this session shows that an instance has finished with the previous one.
            repository.save(repository.createSession());
            for (Recorder recorder : List.of(first.getBean(Recorder.class), second.getBean(Recorder.class))) {
                recorder.next(SessionCreatedEvent.class);
                recorder.next(SessionDeletedEvent.class);
                recorder.next(SessionCreatedEvent.class);
            }
            assertThat(Cart.RELEASED).hasValue(1);
        }));
    }

    @Test
    void theStartDoesNotWaitForTheClusterButTheFirstRequestWaitsForTheWatch() {
        server.pause();
        try {
            application().withBean(SessionRecorder.class).run(context -> {
                TenureSessionRepository repository = context.getBean(TenureSessionRepository.class);
                var session = CompletableFuture.supplyAsync(repository::createSession);
                assertThatThrownBy(() -> session.get(100, TimeUnit.MILLISECONDS)).isInstanceOf(TimeoutException.class);
                server.resume();
                repository.save(session.join());
                context.getBean(Recorder.class).next(SessionCreatedEvent.class);
            });
        } finally {
            server.resume();
        }
    }

    @Test
    void anApplicationStartsWithoutThePermissionToWatch() {
        application("tenure.web-sessions.namespace=wiki").withBean(SessionRecorder.class).run(SessionEventsTest::awaitWatch);
    }

    @Test
    void springSecurityCountsTheSessionsOfOtherInstances() {
        application().run(context -> {
            tenure.webSessions("shop").create(WebToken.random(), WebContent.of("carol"));
            assertThat(context.getBean(SessionRegistry.class).getAllSessions("carol", false)).hasSize(1);
        });
        application().withBean(SessionRegistryImpl.class).run(context -> assertThat(context).hasSingleBean(SessionRegistry.class));
    }
}
