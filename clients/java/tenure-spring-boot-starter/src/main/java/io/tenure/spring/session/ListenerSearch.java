package io.tenure.spring.session;

import jakarta.servlet.http.HttpSessionIdListener;
import jakarta.servlet.http.HttpSessionListener;
import java.lang.reflect.Method;
import java.util.stream.Stream;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ApplicationEvent;
import org.springframework.context.ApplicationListener;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.event.GenericApplicationListenerAdapter;
import org.springframework.context.support.AbstractApplicationContext;
import org.springframework.core.ResolvableType;
import org.springframework.session.events.AbstractSessionEvent;
import org.springframework.session.events.SessionCreatedEvent;
import org.springframework.session.events.SessionDeletedEvent;
import org.springframework.session.events.SessionExpiredEvent;
import org.springframework.session.web.http.SessionEventHttpSessionListenerAdapter;

/**
 * Finds out whether an application listens to the events of sessions, so that other applications need no watch. Listeners for all events do
 * not count, because each application has some.
 */
final class ListenerSearch {
    /** It listens to all events, and closes the WebSockets of ended sessions. */
    private static final String WEB_SOCKETS = "org.springframework.session.web.socket.handler.WebSocketRegistryListener";

    private ListenerSearch() {}

    static boolean findsAny(ConfigurableApplicationContext context) {
        return Stream.of(HttpSessionListener.class, HttpSessionIdListener.class).anyMatch(type -> hasBean(context, type))
                || hasListenerBean(context.getBeanFactory())
                || (context instanceof AbstractApplicationContext registry
                        && registry.getApplicationListeners().stream().anyMatch(ListenerSearch::listensToSessions));
    }

    private static boolean hasBean(ApplicationContext context, Class<?> type) {
        return context.getBeanNamesForType(type, true, false).length > 0;
    }

    /** For lambdas and lazy beans, only the definition has the type of the event. */
    private static boolean hasListenerBean(ConfigurableListableBeanFactory beans) {
        return Stream.of(beans.getBeanNamesForType(ApplicationListener.class, true, false))
                .filter(beans::containsBeanDefinition)
                .map(name -> declaredType(beans.getMergedBeanDefinition(name)))
                .filter(type -> type.toClass() != SessionEventHttpSessionListenerAdapter.class)
                .anyMatch(type -> AbstractSessionEvent.class.isAssignableFrom(type.as(ApplicationListener.class).getGeneric().toClass()));
    }

    private static ResolvableType declaredType(BeanDefinition definition) {
        Method factory = definition instanceof RootBeanDefinition root ? root.getResolvedFactoryMethod() : null;
        return factory == null ? definition.getResolvableType() : ResolvableType.forMethodReturnType(factory);
    }

    private static boolean listensToSessions(ApplicationListener<?> listener) {
        if (listener.getClass().getName().equals(WEB_SOCKETS)) {
            return true;
        }
        var adapter = new GenericApplicationListenerAdapter(listener);
        return !(listener instanceof SessionEventHttpSessionListenerAdapter) && !adapter.supportsEventType(ApplicationEvent.class)
                && Stream.of(SessionCreatedEvent.class, SessionDeletedEvent.class, SessionExpiredEvent.class)
                        .anyMatch(adapter::supportsEventType);
    }
}
