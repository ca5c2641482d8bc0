package io.tenure.spring.config;

import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.stream.Stream;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.boot.context.properties.ConfigurationPropertiesBean;
import org.springframework.boot.context.properties.bind.BindMethod;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.cloud.autoconfigure.RefreshAutoConfiguration;
import org.springframework.cloud.context.environment.EnvironmentChangeEvent;
import org.springframework.cloud.context.properties.ConfigurationPropertiesRebinder;
import org.springframework.cloud.context.refresh.ContextRefresher;
import org.springframework.cloud.context.scope.refresh.RefreshScope;
import org.springframework.context.ConfigurableApplicationContext;

/** Makes Spring Cloud rebind {@code @ConfigurationProperties} beans, and recreate those with {@code @RefreshScope}. */
final class CloudRefresh {
    private final ConfigurableApplicationContext context;
    /** For beans with unknown defaults: the values that their properties had before the first change. */
    private final Map<String, BeanValues> initialValues = new HashMap<>();

    CloudRefresh(ConfigurableApplicationContext context) {
        this.context = context;
    }

    /** A manual refresh holds this monitor while it replaces all property sources. */
    Object lock() {
        return Objects.requireNonNullElse(context.getBeanProvider(ContextRefresher.class).getIfUnique(), this);
    }

    /** Fails if a bean does not accept the values in the environment. */
    void run(Set<String> keys) {
        context.getBeanProvider(ConfigurationPropertiesRebinder.class).ifUnique(rebinder -> resetRemoved(rebinder, keys));
        context.publishEvent(new EnvironmentChangeEvent(context, keys));
        context.getBeanProvider(RefreshScope.class).ifUnique(RefreshScope::refreshAll);
        // Otherwise, only the next request would find out that a bean cannot be created.
        for (String name : context.getBeanDefinitionNames()) {
            BeanDefinition definition = context.getBeanFactory().getBeanDefinition(name);
            if (RefreshAutoConfiguration.REFRESH_SCOPE_NAME.equals(definition.getScope()) && !definition.isLazyInit()) {
                context.getBean(name);
            }
        }
    }

    /** Some versions of Spring Cloud leave the value of a removed property in the bean. An override would then never expire. */
    private void resetRemoved(ConfigurationPropertiesRebinder rebinder, Set<String> keys) {
        for (ConfigurationPropertiesBean bean : ConfigurationPropertiesBean.getAll(context).values()) {
            List<ConfigurationPropertyName> changed = pathsIn(bean, keys.stream());
            if (!changed.isEmpty() && isRebound(rebinder, bean)) {
                reset(bean, changed, pathsIn(bean, keys.stream().filter(key -> !context.getEnvironment().containsProperty(key))));
            }
        }
    }

    /** Returns the keys that belong to a bean, without its prefix. */
    private static List<ConfigurationPropertyName> pathsIn(ConfigurationPropertiesBean bean, Stream<String> keys) {
        ConfigurationPropertyName prefix = TrialBinder.prefixOf(bean);
        return keys.map(key -> ConfigurationPropertyName.adapt(key, '.')).filter(prefix::isAncestorOf)
                .map(name -> name.subName(prefix.getNumberOfElements())).toList();
    }

    private void reset(ConfigurationPropertiesBean bean, List<ConfigurationPropertyName> changed, List<ConfigurationPropertyName> removed) {
        try {
            if (!hasKnownDefaults(bean)) {
                BeanValues initial = initialValues.computeIfAbsent(bean.getName(), name -> new BeanValues());
                initial.read(bean.getInstance(), changed);
                initial.write(bean.getInstance(), removed);
            } else if (!removed.isEmpty()) {
                BeanValues fresh = new BeanValues();
                fresh.read(new TrialBinder(context).bind(bean, context.getEnvironment()), removed);
                fresh.write(bean.getInstance(), removed);
            }
        } catch (RuntimeException e) {
            LogFactory.getLog(CloudRefresh.class).warn("cannot reset removed items; add @RefreshScope to " + bean.getName());
        }
    }

    private static boolean isRebound(ConfigurationPropertiesRebinder rebinder, ConfigurationPropertiesBean bean) {
        return rebinder.getBeanNames().contains(bean.getName()) && bean.asBindTarget().getBindMethod() != BindMethod.VALUE_OBJECT
                && Collections.disjoint(rebinder.getNeverRefreshable(), List.of(bean.getName(), bean.getInstance().getClass().getName()));
    }

    /** A factory method can set other defaults than the constructor. */
    private boolean hasKnownDefaults(ConfigurationPropertiesBean bean) {
        return context.getBeanFactory().getBeanDefinition(bean.getName()).getFactoryMethodName() == null;
    }
}
