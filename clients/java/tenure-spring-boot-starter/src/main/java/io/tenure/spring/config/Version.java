package io.tenure.spring.config;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.tenure.config.Config;
import io.tenure.config.InvalidConfigException;
import io.tenure.internal.runtime.Arguments;
import java.io.IOException;
import java.io.UncheckedIOException;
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
import org.springframework.boot.env.YamlPropertySourceLoader;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.io.ByteArrayResource;
import org.springframework.util.ClassUtils;

/** One version of an imported set, with its items as Spring's properties. They have the names that a YAML file would give them. */
record Version(@Nullable Config config, MapPropertySource properties) {
    /** Boot has already used these when the set is read. */
    private static final Pattern TOO_LATE =
            Pattern.compile("spring\\.(config\\.(import|activate)|profiles\\.(active|default|include|group))\\b.*");
    private static final Pattern NEGATIVE = Pattern.compile("-\\d+");

    /** The configuration is null for an optional set that could not be read. */
    static Version of(SetLocation location, @Nullable Config config) {
        Map<String, Object> properties = new LinkedHashMap<>();
        if (config != null) {
            config.items().forEach((name, value) -> flatten(name, value, properties));
        }
        return new Version(config, new OriginTrackedMapPropertySource(location.toString(), Collections.unmodifiableMap(properties), true));
    }

    private static void flatten(String name, @Nullable Object value, Map<String, Object> properties) {
        if (value instanceof Map<?, ?> fields) {
            if (fields.isEmpty() && bootKeepsEmptyMaps()) {
                properties.put(name, "");
            }
            fields.forEach((field, inner) -> flatten(name + suffix(field.toString()), inner, properties));
        } else if (value instanceof List<?> elements) {
            if (elements.isEmpty()) {
                properties.put(name, "");
            }
            for (int i = 0; i < elements.size(); i++) {
                flatten(name + "[" + i + "]", elements.get(i), properties);
            }
        } else {
            properties.put(name, scalar(value));
        }
    }

    /** Versions of Boot differ in this, so it reads an example. */
    private static boolean bootKeepsEmptyMaps() {
        try {
            return ClassUtils.isPresent("org.yaml.snakeyaml.Yaml", Version.class.getClassLoader()) && new YamlPropertySourceLoader()
                    .load("example", new ByteArrayResource("a: {}".getBytes(UTF_8))).stream().anyMatch(file -> file.containsProperty("a"));
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    /** Without brackets, Boot would drop the sign of a number. */
    private static String suffix(String field) {
        if (NEGATIVE.matcher(field).matches()) {
            return "[" + field + "]";
        }
        return field.startsWith("[") ? field : "." + field;
    }

    /** Gives a value the type that it has in a YAML file, except for a fraction: Spring would silently cut off 1.5 to fit an int. */
    private static Object scalar(@Nullable Object value) {
        if (value instanceof Double number) {
            return number.toString().contains("E") ? BigDecimal.valueOf(number).stripTrailingZeros().toPlainString() : number.toString();
        } else if (value instanceof Long number && number == number.intValue()) {
            return number.intValue();
        }
        return Objects.requireNonNullElse(value, "");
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
