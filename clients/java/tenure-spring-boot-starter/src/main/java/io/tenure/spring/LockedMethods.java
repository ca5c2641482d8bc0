package io.tenure.spring;

import io.tenure.spring.internal.EarlyPostProcessor;
import java.lang.reflect.Method;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.support.AopUtils;
import org.springframework.aop.support.StaticMethodMatcherPointcut;
import org.springframework.beans.BeanUtils;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.core.MethodIntrospector;
import org.springframework.core.annotation.AnnotationUtils;
import org.springframework.core.env.Environment;
import org.springframework.util.StringUtils;

/** Finds the methods with {@link TenureLock}. It checks all those of a bean when Spring creates it, so mistakes stop the start. */
final class LockedMethods extends StaticMethodMatcherPointcut implements EarlyPostProcessor {
    private final ConfigurableListableBeanFactory beans;
    private final Environment environment;
    private final Map<Class<?>, Map<Method, LockedMethod>> classes = new ConcurrentHashMap<>();

    LockedMethods(ConfigurableListableBeanFactory beans, Environment environment) {
        this.beans = beans;
        this.environment = environment;
        setClassFilter(type -> AnnotationUtils.isCandidateClass(type, TenureLock.class) && !methodsOf(type).isEmpty());
    }

    /** Spring asks the pointcut only after the initialization methods have run. */
    @Override
    public Object postProcessBeforeInitialization(Object bean, String name) {
        if (getClassFilter().matches(bean.getClass()) && beans.containsBeanDefinition(name)
                && beans.getMergedBeanDefinition(name) instanceof RootBeanDefinition definition) {
            checkLifecycleMethods(definition, bean.getClass());
        }
        return bean;
    }

    private void checkLifecycleMethods(RootBeanDefinition definition, Class<?> beanClass) {
        refuseLocked(beanClass, definition.getInitMethodNames(), "");
        if (!definition.isPrototype()) {
            RootBeanDefinition resolved = definition.cloneBeanDefinition();
            resolved.setTargetType(beanClass);
            resolved.resolveDestroyMethodIfNecessary();
            refuseLocked(beanClass, resolved.getDestroyMethodNames(), ", or declare the bean with @Bean(destroyMethod = \"\")");
        }
    }

    private void refuseLocked(Class<?> beanClass, String @Nullable [] names, String otherRemedy) {
        for (String name : Objects.requireNonNullElse(names, new String[0])) {
            Method method = BeanUtils.findMethodWithMinimalParameters(beanClass, StringUtils.unqualify(name));
            if (method != null && find(method, beanClass) != null) {
                throw LockedMethod.refusal(method, LockedMethod.LIFECYCLE_REFUSAL + otherRemedy);
            }
        }
    }

    Stream<LockedMethod> all() {
        return classes.values().stream().flatMap(methods -> methods.values().stream());
    }

    @Override
    public boolean matches(Method method, Class<?> beanClass) {
        return find(method, beanClass) != null;
    }

    @Nullable LockedMethod find(Method method, Class<?> beanClass) {
        Map<Method, LockedMethod> methods = methodsOf(beanClass);
        // Beans such as the repositories of Spring Data have only the methods of their interfaces.
        LockedMethod specific = methods.get(AopUtils.getMostSpecificMethod(method, beanClass));
        return specific != null ? specific : methods.get(method);
    }

    private Map<Method, LockedMethod> methodsOf(Class<?> beanClass) {
        return classes.computeIfAbsent(beanClass, type -> {
            MethodIntrospector.MetadataLookup<LockedMethod> lookup = method -> LockedMethod.of(method, type, environment);
            return MethodIntrospector.selectMethods(type, lookup);
        });
    }
}
