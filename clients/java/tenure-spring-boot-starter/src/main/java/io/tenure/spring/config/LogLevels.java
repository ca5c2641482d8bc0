package io.tenure.spring.config;

import static org.springframework.boot.logging.LoggingSystem.ROOT_LOGGER_NAME;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.logging.LoggingApplicationListener;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.logging.LogLevel;
import org.springframework.boot.logging.LoggerConfiguration.ConfigurationScope;
import org.springframework.boot.logging.LoggerGroup;
import org.springframework.boot.logging.LoggerGroups;
import org.springframework.boot.logging.LoggingSystem;
import org.springframework.context.ApplicationContext;
import org.springframework.core.env.Environment;

/** Applies changes of {@code logging.level}. Boot reads it only at the start, and Spring Cloud keeps the level of an expired override. */
final class LogLevels {
    private final ApplicationContext context;
    /** The levels that properties have replaced since the start, such as those from logback.xml. */
    private final Map<String, LogLevel> replaced = new HashMap<>();

    LogLevels(ApplicationContext context) {
        this.context = context;
    }

    static Map<String, LogLevel> in(Environment environment) {
        return Binder.get(environment).bind("logging.level", Bindable.mapOf(String.class, LogLevel.class)).orElseGet(Map::of);
    }

    void update(Map<String, LogLevel> before) {
        Map<String, LogLevel> now = in(context.getEnvironment());
        // The actuator shows the level of each group.
        changedNames(before, now).forEach(name ->
                group(name).ifPresent(group -> group.configureLogLevel(now.get(name), (member, level) -> {})));
        Map<String, LogLevel> old = byLogger(before);
        Map<String, LogLevel> wanted = byLogger(now);
        changedNames(old, wanted).forEach(logger -> set(logger, old.get(logger), wanted.get(logger)));
    }

    private static Stream<String> changedNames(Map<String, LogLevel> before, Map<String, LogLevel> now) {
        return Stream.concat(before.keySet().stream(), now.keySet().stream()).distinct().filter(name -> before.get(name) != now.get(name));
    }

    /** Replaces groups with their members. Later entries win, as at Boot's start. */
    private Map<String, LogLevel> byLogger(Map<String, LogLevel> levels) {
        Map<String, LogLevel> loggers = new HashMap<>();
        levels.forEach((name, level) -> group(name).map(LoggerGroup::getMembers).orElse(List.of(name))
                .forEach(logger -> loggers.put(logger.equalsIgnoreCase(ROOT_LOGGER_NAME) ? ROOT_LOGGER_NAME : logger, level)));
        return loggers;
    }

    private Optional<LoggerGroup> group(String name) {
        LoggerGroups groups = context.getBean(LoggingApplicationListener.LOGGER_GROUPS_BEAN_NAME, LoggerGroups.class);
        return Optional.ofNullable(groups.get(name)).filter(LoggerGroup::hasMembers);
    }

    /** Without a level, a logger inherits that of its parent. */
    private void set(String logger, @Nullable LogLevel old, @Nullable LogLevel wanted) {
        LoggingSystem system = context.getBean(LoggingApplicationListener.LOGGING_SYSTEM_BEAN_NAME, LoggingSystem.class);
        if (old == null) {
            Optional.ofNullable(system.getLoggerConfiguration(logger)).map(own -> own.getLevelConfiguration(ConfigurationScope.DIRECT))
                    .filter(own -> !own.isCustom()).ifPresent(own -> replaced.put(logger, own.getLevel()));
        }
        LogLevel level = wanted == null ? replaced.remove(logger) : wanted;
        if (logger.equals(ROOT_LOGGER_NAME)) {
            system.setLogLevel(null, level == null ? LogLevel.INFO : level);
        } else {
            system.setLogLevel(logger, level);
        }
    }
}
