package io.tenure.spring.config;

import static java.util.Objects.requireNonNull;

import io.tenure.config.InvalidConfigException;
import io.tenure.internal.runtime.Arguments;
import java.lang.reflect.Executable;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.function.Consumer;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.context.properties.ConfigurationPropertiesBean;
import org.springframework.boot.context.properties.bind.BindException;
import org.springframework.boot.context.properties.bind.validation.BindValidationException;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.MethodParameter;
import org.springframework.core.convert.ConverterNotFoundException;
import org.springframework.core.convert.TypeDescriptor;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.Environment;
import org.springframework.core.env.MapPropertySource;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;
import org.springframework.validation.FieldError;

/**
 * Checks that new properties fit the application's {@code @ConfigurationProperties} and {@code @Value} annotations, before any bean sees
 * them. Its errors name properties, but not their values, which can be passwords.
 */
final class Validation {
    private final ConfigurableApplicationContext context;
    private final ConfigurableEnvironment current;
    private final ConfigurableEnvironment candidate;

    Validation(ConfigurableApplicationContext context, ConfigurableEnvironment current, ConfigurableEnvironment candidate) {
        this.context = context;
        this.current = current;
        this.candidate = candidate;
    }

    /** Throws an {@link InvalidConfigException} for the first problem. */
    void run(Set<String> changedKeys) {
        check("the log levels", LogLevels::in);
        List<ConfigurationPropertyName> affected =
                Stream.concat(changedKeys.stream(), keysWithPlaceholders()).map(key -> ConfigurationPropertyName.adapt(key, '.')).toList();
        TrialBinder binder = new TrialBinder(context);
        for (ConfigurationPropertiesBean bean : ConfigurationPropertiesBean.getAll(context).values()) {
            if (affected.stream().anyMatch(TrialBinder.prefixOf(bean)::isAncestorOf)) {
                check("the bean " + bean.getName(), environment -> binder.bind(bean, environment));
            }
        }
        for (String bean : context.getBeanDefinitionNames()) {
            injectionPoints(bean).forEach(point -> checkValue(bean, point));
        }
    }

    private Stream<String> keysWithPlaceholders() {
        return candidate.getPropertySources().stream().filter(MapPropertySource.class::isInstance).map(MapPropertySource.class::cast)
                .flatMap(source -> Stream.of(source.getPropertyNames()).filter(key -> ("" + source.getProperty(key)).contains("${")));
    }

    /** Returns the fields of a bean, and the parameters of its constructors and methods, that have {@code @Value}. */
    private List<TypeDescriptor> injectionPoints(String bean) {
        List<TypeDescriptor> points = new ArrayList<>();
        Consumer<Executable> addParameters = executable -> Stream.of(executable.getParameters())
                .filter(parameter -> parameter.isAnnotationPresent(Value.class))
                .forEach(parameter -> points.add(new TypeDescriptor(MethodParameter.forParameter(parameter))));
        Class<?> type = ClassUtils.getUserClass(Objects.requireNonNullElse(context.getType(bean, false), Object.class));
        try {
            ReflectionUtils.doWithFields(type, field -> points.add(new TypeDescriptor(field)), any -> any.isAnnotationPresent(Value.class));
            ReflectionUtils.doWithMethods(type, addParameters::accept);
            Stream.of(type.getDeclaredConstructors()).forEach(addParameters);
        } catch (IllegalStateException | LinkageError e) {
            // The class refers to an optional library that is missing.
        }
        return points;
    }

    private void checkValue(String bean, TypeDescriptor point) {
        String template = requireNonNull(point.getAnnotation(Value.class)).value();
        check("@Value(" + Arguments.quote(template) + ") of the bean " + bean, environment -> {
            String text = environment.resolveRequiredPlaceholders(template);
            // An expression can have side effects.
            if (!text.contains("#{")) {
                context.getBeanFactory().getTypeConverter().convertIfNecessary(text, point.getType(), point);
            }
        });
    }

    /** A trial only imitates Spring. If it also fails with the values that the application is running with, it proves nothing. */
    private void check(String subject, Consumer<Environment> trial) {
        RuntimeException error = failureOf(trial, candidate);
        if (error != null && failureOf(trial, current) == null) {
            throw new InvalidConfigException(describe(error) + " is not valid for " + subject);
        }
    }

    private static @Nullable RuntimeException failureOf(Consumer<Environment> trial, Environment environment) {
        try {
            trial.accept(environment);
            return null;
        } catch (RuntimeException e) {
            // Boot may have a converter that the trial lacks.
            return e.getCause() instanceof ConverterNotFoundException ? null : e;
        }
    }

    private static String describe(RuntimeException error) {
        if (error.getCause() instanceof BindValidationException invalid
                && invalid.getValidationErrors().getAllErrors().get(0) instanceof FieldError field) {
            return field.getObjectName() + "." + field.getField() + " (" + field.getCode() + ")";
        }
        return error instanceof BindException failed ? failed.getName().toString() : "the new value";
    }
}
