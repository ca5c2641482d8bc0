package io.tenure.spring;

import io.tenure.spring.internal.EarlyPostProcessor;
import java.lang.reflect.Method;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.support.AopUtils;
import org.springframework.aop.support.StaticMethodMatcherPointcut;
import org.springframework.core.MethodIntrospector;
import org.springframework.core.annotation.AnnotationUtils;
import org.springframework.core.env.Environment;

/** Finds the methods with {@link TenureLock}. It checks all those of a bean when Spring creates it, so mistakes stop the start. */
final class LockedMethods extends StaticMethodMatcherPointcut implements EarlyPostProcessor {
    private final Environment environment;
    private final Map<Class<?>, Map<Method, LockedMethod>> classes = new ConcurrentHashMap<>();

    LockedMethods(Environment environment) {
        this.environment = environment;
        setClassFilter(type -> AnnotationUtils.isCandidateClass(type, TenureLock.class) && !methodsOf(type).isEmpty());
    }

    /** Spring asks the pointcut only after the initialization methods have run. */
    @Override
    public Object postProcessBeforeInitialization(Object bean, String name) {
        getClassFilter().matches(bean.getClass());
        return bean;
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
