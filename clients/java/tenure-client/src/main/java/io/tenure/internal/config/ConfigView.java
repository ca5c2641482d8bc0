package io.tenure.internal.config;

import static io.tenure.internal.runtime.Arguments.quote;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.protobuf.ByteString;
import io.tenure.InvalidArgumentException;
import io.tenure.config.Config;
import io.tenure.config.InvalidConfigException;
import io.tenure.etcd.KeyValue;
import io.tenure.internal.recipes.Json;
import io.tenure.internal.runtime.Arguments;
import java.math.BigDecimal;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import java.util.function.Predicate;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/** Implements the public {@link Config}: one immutable version of a configuration set. */
public final class ConfigView implements Config {
    /** Parsing a number takes quadratic time. */
    private static final int NUMBER_CHARS_MAX = 400;

    private final JsonObject items;
    private final String json;
    private final long revision;
    /** Empty if the origin of the items is unknown, as in a saved file. */
    private final List<Layer> layers;

    /** The items keep their order, and must not change later. */
    ConfigView(JsonObject items, long revision) {
        this(items, revision, Collections.emptyList());
    }

    ConfigView(List<Layer> layers, long revision) {
        this(Layer.combine(layers), revision, layers);
    }

    private ConfigView(JsonObject items, long revision, List<Layer> layers) {
        this.items = items;
        this.revision = revision;
        this.layers = layers;
        json = items.toString();
    }

    /** Returns this version as it will be after all its overrides have ended. */
    public ConfigView withoutOverrides() {
        return keepOverrides(override -> false);
    }

    /** Returns this version without the overrides that a later one no longer has. The starter uses it if it refuses the later one. */
    public ConfigView withoutOverridesEndedIn(ConfigView later) {
        Map<ByteString, ByteString> live = new HashMap<>();
        later.layers.forEach(layer -> layer.overrides.forEach(override -> live.put(override.getKey(), override.getValue())));
        return keepOverrides(override -> override.getValue().equals(live.get(override.getKey())));
    }

    private ConfigView keepOverrides(Predicate<KeyValue> isKept) {
        List<Layer> kept = layers.stream().map(layer -> layer.keepOverrides(isKept)).collect(Collectors.toList());
        return kept.isEmpty() ? this : new ConfigView(kept, revision);
    }

    @Override
    public long revision() {
        return revision;
    }

    @Override
    public @Nullable Object get(String item) {
        return Json.toJava(find(item));
    }

    @Override
    public String getString(String item, String fallback) {
        return convert(item, fallback, "a string", text -> text);
    }

    @Override
    public int getInt(String item, int fallback) {
        return convert(item, fallback, "a whole number of 32 bits", text -> number(text).intValueExact());
    }

    @Override
    public long getLong(String item, long fallback) {
        return convert(item, fallback, "a whole number of 64 bits", text -> number(text).longValueExact());
    }

    @Override
    public double getDouble(String item, double fallback) {
        return convert(item, fallback, "a number", text -> number(text).doubleValue());
    }

    @Override
    public boolean getBoolean(String item, boolean fallback) {
        return convert(item, fallback, "true or false", text -> {
            Arguments.require(text.trim().equals("true") || text.trim().equals("false"), "it is no boolean");
            return Boolean.valueOf(text.trim());
        });
    }

    private static BigDecimal number(String text) {
        Arguments.require(text.length() <= NUMBER_CHARS_MAX && Double.isFinite(Double.parseDouble(text)), "it is too large");
        return new BigDecimal(text.trim());
    }

    private JsonElement find(String item) {
        return Items.get(items, Arguments.present("name of the item", item));
    }

    private <T> T convert(String item, T fallback, String type, Function<String, T> parse) {
        JsonElement value = find(item);
        try {
            return value.isJsonNull() ? fallback : parse.apply(Json.plain(value));
        } catch (InvalidArgumentException | NumberFormatException | ArithmeticException e) {
            // The cause would show the value, which may be a password.
            throw new InvalidConfigException("the item " + quote(item) + " must be " + type + "; change it with `tenure config set`");
        }
    }

    @Override
    public Map<String, @Nullable Object> items() {
        return Json.toMap(items);
    }

    @Override
    public String toJson() {
        return json;
    }

    @Override
    public String toString() {
        return "configuration at revision " + revision;
    }
}
