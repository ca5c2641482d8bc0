package io.tenure.spring.session;

import io.tenure.internal.runtime.Blocking;
import io.tenure.web.WebSessionId;
import jakarta.annotation.PreDestroy;
import java.lang.reflect.Method;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.AbstractBeanDefinition;
import org.springframework.util.ReflectionUtils;
import org.springframework.web.context.WebApplicationContext;

/**
 * Runs the destroy methods of {@code @SessionScope} beans for {@link SessionEvents}. All instances learn that a session has ended, but only
 * the first one that claims its cleanup runs them.
 */
final class ScopedBeans {
    private final TenureSessionRepository repository;
    private final ConfigurableListableBeanFactory beans;
    /** The beans that have a destroy method. Spring stores each in the attribute with its name. */
    private final List<String> names;

    ScopedBeans(TenureSessionRepository repository, ConfigurableListableBeanFactory beans) {
        this.repository = repository;
        this.beans = beans;
        names = Stream.of(beans.getBeanDefinitionNames()).filter(this::needsDestruction).toList();
    }

    private boolean needsDestruction(String name) {
        BeanDefinition definition = beans.getMergedBeanDefinition(name);
        if (!WebApplicationContext.SCOPE_SESSION.equals(definition.getScope())) {
            return false;
        }
        Class<?> type = Objects.requireNonNullElse(beans.getType(name, false), Object.class);
        // If a factory method declares an interface, any class can be behind it.
        return type.isInterface() || DisposableBean.class.isAssignableFrom(type) || AutoCloseable.class.isAssignableFrom(type)
                || Stream.of(ReflectionUtils.getAllDeclaredMethods(type)).anyMatch(any -> destroys(any, definition.getDestroyMethodName()));
    }

    private static boolean destroys(Method method, @Nullable String declared) {
        return method.isAnnotationPresent(PreDestroy.class) || method.getName().equals(declared)
                || (AbstractBeanDefinition.INFER_METHOD.equals(declared) && List.of("close", "shutdown").contains(method.getName()));
    }

    boolean needEvents() {
        return !names.isEmpty();
    }

    void destroy(TenureSession ended) {
        Map<String, Object> found = new LinkedHashMap<>();
        names.forEach(name -> found.computeIfAbsent(name, ended::getAttribute));
        if (!found.isEmpty() && Blocking.join(repository.internalStore().claimCleanupAsync(WebSessionId.parse(ended.getId())))) {
            found.forEach(beans::destroyBean);
        }
    }
}
