package io.tenure.spring.config;

import io.tenure.config.Config;
import io.tenure.config.InvalidConfigException;
import io.tenure.internal.runtime.Arguments;
import java.math.BigDecimal;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeSet;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.env.OriginTrackedMapPropertySource;
import org.springframework.core.env.MapPropertySource;

/** One version of an imported set, with its items as Spring's properties. They have the names that a YAML file would give them. */
record Version(@Nullable Config config, MapPropertySource properties) {
    /** Boot has already used these when the set is read. */
    private static final Pattern TOO_LATE =
            Pattern.compile("spring\\.(config\\.(import|activate)|profiles\\.(active|default|include|group))\\b.*");

    /** The configuration is null for an optional set that could not be read. */
    static Version of(SetLocation location, @Nullable Config config) {
        Map<String, Object> properties = new LinkedHashMap<>();
        if (config != null) {
            config.items().forEach((name, value) -> flatten(name, value, properties));
        }
        return new Version(config, new OriginTrackedMapPropertySource(location.toString(), Collections.unmodifiableMap(properties), true));
    }

    /** All values become strings. Otherwise, Spring would silently cut off 1.5 to fit an int. */
    private static void flatten(String name, @Nullable Object value, Map<String, Object> properties) {
        if (value instanceof Map<?, ?> fields) {
            fields.forEach((field, inner) -> flatten(name + (field.toString().startsWith("[") ? "" : ".") + field, inner, properties));
        } else if (value instanceof List<?> elements) {
            if (elements.isEmpty()) {
                properties.put(name, "");
            }
            for (int i = 0; i < elements.size(); i++) {
                flatten(name + "[" + i + "]", Objects.requireNonNullElse(elements.get(i), ""), properties);
            }
        } else if (value != null) {
            properties.put(name, value instanceof Double number ? BigDecimal.valueOf(number).toPlainString() : value.toString());
        }
    }

    /** Refuses the items that would have no effect. */
    void checkNames() {
        for (String name : properties.getPropertyNames()) {
            if (TOO_LATE.matcher(name).matches()) {
                throw new InvalidConfigException("a set cannot choose profiles or imports; remove the item " + Arguments.quote(name));
            }
        }
    }

    /** Returns the names of the properties that are not the same in both versions. */
    Set<String> differenceTo(Version other) {
        Set<String> names = new TreeSet<>(properties.getSource().keySet());
        names.addAll(other.properties.getSource().keySet());
        names.removeIf(name -> Objects.equals(properties.getProperty(name), other.properties.getProperty(name)));
        return names;
    }
}
