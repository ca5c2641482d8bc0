package io.tenure.spring.config;

import java.util.Map;
import java.util.Objects;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.logging.LoggingApplicationListener;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.logging.LogLevel;
import org.springframework.boot.logging.LoggerGroup;
import org.springframework.boot.logging.LoggerGroups;
import org.springframework.boot.logging.LoggingSystem;
import org.springframework.context.ApplicationContext;
import org.springframework.core.env.Environment;

/** Applies changes of {@code logging.level}. Boot reads it only at the start, and Spring Cloud keeps the level of an expired override. */
final class LogLevels {
    private LogLevels() {}

    static Map<String, LogLevel> in(Environment environment) {
        return Binder.get(environment).bind("logging.level", Bindable.mapOf(String.class, LogLevel.class)).orElseGet(Map::of);
    }

    static void update(ApplicationContext context, Map<String, LogLevel> before) {
        Map<String, LogLevel> now = in(context.getEnvironment());
        Stream.concat(before.keySet().stream(), now.keySet().stream()).distinct()
                .filter(name -> before.get(name) != now.get(name)).forEach(name -> set(context, name, now.get(name)));
    }

    /** Without a level, a logger inherits that of its parent. */
    private static void set(ApplicationContext context, String name, @Nullable LogLevel level) {
        LoggingSystem system = context.getBean(LoggingApplicationListener.LOGGING_SYSTEM_BEAN_NAME, LoggingSystem.class);
        LoggerGroup group = context.getBean(LoggingApplicationListener.LOGGER_GROUPS_BEAN_NAME, LoggerGroups.class).get(name);
        if (group != null && group.hasMembers()) {
            group.configureLogLevel(level, system::setLogLevel);
        } else if (name.equalsIgnoreCase(LoggingSystem.ROOT_LOGGER_NAME)) {
            system.setLogLevel(null, Objects.requireNonNullElse(level, LogLevel.INFO));
        } else {
            system.setLogLevel(name, level);
        }
    }
}
