package io.tenure.spring.config;

import java.beans.PropertyDescriptor;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.commons.logging.LogFactory;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.BeanWrapper;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.boot.context.properties.ConfigurationPropertiesBean;
import org.springframework.boot.context.properties.bind.BindMethod;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.cloud.autoconfigure.RefreshAutoConfiguration;
import org.springframework.cloud.context.environment.EnvironmentChangeEvent;
import org.springframework.cloud.context.properties.ConfigurationPropertiesRebinder;
import org.springframework.cloud.context.scope.refresh.RefreshScope;
import org.springframework.context.ConfigurableApplicationContext;

/** Makes Spring Cloud rebind {@code @ConfigurationProperties} beans, and recreate those with {@code @RefreshScope}. */
final class CloudRefresh {
    private CloudRefresh() {}

    /** Fails if a bean does not accept the values in the environment. */
    static void run(ConfigurableApplicationContext context, Set<String> keys) {
        context.getBeanProvider(ConfigurationPropertiesRebinder.class).ifUnique(rebinder -> resetRemoved(context, rebinder, keys));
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
    private static void resetRemoved(ConfigurableApplicationContext context, ConfigurationPropertiesRebinder rebinder, Set<String> keys) {
        List<ConfigurationPropertyName> removed = keys.stream().filter(key -> !context.getEnvironment().containsProperty(key))
                .map(key -> ConfigurationPropertyName.adapt(key, '.')).toList();
        for (ConfigurationPropertiesBean bean : ConfigurationPropertiesBean.getAll(context).values()) {
            ConfigurationPropertyName prefix = TrialBinder.prefixOf(bean);
            List<ConfigurationPropertyName> own = removed.stream().filter(prefix::isAncestorOf).toList();
            if (!own.isEmpty() && isRebound(rebinder, bean) && hasKnownDefaults(context, bean)) {
                try {
                    Object fresh = new TrialBinder(context).bind(bean, context.getEnvironment());
                    own.forEach(name -> copy(fresh, bean.getInstance(), name, prefix.getNumberOfElements()));
                } catch (RuntimeException e) {
                    LogFactory.getLog(CloudRefresh.class).warn("cannot reset " + own + "; add @RefreshScope to " + bean.getName());
                }
            }
        }
    }

    private static boolean isRebound(ConfigurationPropertiesRebinder rebinder, ConfigurationPropertiesBean bean) {
        return rebinder.getBeanNames().contains(bean.getName()) && bean.asBindTarget().getBindMethod() != BindMethod.VALUE_OBJECT
                && Collections.disjoint(rebinder.getNeverRefreshable(), List.of(bean.getName(), bean.getInstance().getClass().getName()));
    }

    /** A factory method can set other defaults than the constructor. */
    private static boolean hasKnownDefaults(ConfigurableApplicationContext context, ConfigurationPropertiesBean bean) {
        return context.getBeanFactory().getBeanDefinition(bean.getName()).getFactoryMethodName() == null;
    }

    /** Copies the value to which the elements of the name lead, starting at this index. */
    @SuppressWarnings("unchecked") // Both objects come from the same property of the same class.
    private static void copy(@Nullable Object fresh, @Nullable Object live, ConfigurationPropertyName name, int index) {
        if (live instanceof Map<?, ?> entries && fresh instanceof Map<?, ?> wanted) {
            entries.keySet().retainAll(wanted.keySet());
            ((Map<Object, Object>) entries).putAll(wanted);
        } else if (live instanceof Collection<?> elements && fresh instanceof Collection<?> wanted) {
            elements.clear();
            ((Collection<Object>) elements).addAll(wanted);
        } else if (live != null && fresh != null && index < name.getNumberOfElements()) {
            BeanWrapper source = new BeanWrapperImpl(fresh);
            BeanWrapper target = new BeanWrapperImpl(live);
            for (PropertyDescriptor descriptor : source.getPropertyDescriptors()) {
                String property = descriptor.getName();
                if (!property.equalsIgnoreCase(name.getElement(index, ConfigurationPropertyName.Form.UNIFORM))) {
                    continue;
                }
                if (target.isWritableProperty(property)) {
                    target.setPropertyValue(property, source.getPropertyValue(property));
                } else {
                    copy(source.getPropertyValue(property), target.getPropertyValue(property), name, index + 1);
                }
            }
        }
    }
}
