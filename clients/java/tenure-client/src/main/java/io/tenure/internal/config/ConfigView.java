package io.tenure.internal.config;

import static io.tenure.internal.runtime.Arguments.quote;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import io.tenure.InvalidArgumentException;
import io.tenure.config.Config;
import io.tenure.config.InvalidConfigException;
import io.tenure.internal.recipes.Json;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Clock;
import java.math.BigDecimal;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.BiPredicate;
import java.util.function.Function;
import java.util.function.UnaryOperator;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/** Implements the public {@link Config}: one immutable version of a configuration set. */
public final class ConfigView implements Config {
    /** Parsing a number takes quadratic time. */
    private static final int NUMBER_CHARS_MAX = 400;

    /** Empty if the origin of the items is unknown, as in a saved file without overrides. */
    final List<Layer> layers;

    private final JsonObject items;
    private final String json;
    private final long revision;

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
        return keepOverrides((set, override) -> false);
    }

    /** Returns this version without the overrides that a later one no longer has. The starter uses it if it refuses the later one. */
    public ConfigView withoutOverridesEndedIn(ConfigView later) {
        Map<List<String>, JsonElement> live = new HashMap<>();
        later.layers.forEach(layer -> layer.overrides.forEach(each -> live.put(Arrays.asList(layer.set, each.item), each.value)));
        return keepOverrides((set, override) -> override.value.equals(live.get(Arrays.asList(set, override.item))));
    }

    /** Returns this version without the overrides that have ended by this time. */
    public ConfigView asOf(long time) {
        return nextEnd() > time ? this : keepOverrides((set, override) -> override.end > time);
    }

    /** Returns when the first override ends, or {@link Clock#FOREVER}. */
    public long nextEnd() {
        return overrides().mapToLong(override -> override.end).min().orElse(Clock.FOREVER);
    }

    Stream<ItemOverride> overrides() {
        return layers.stream().flatMap(layer -> layer.overrides.stream());
    }

    ConfigView withEnds(UnaryOperator<ItemOverride> addEnd) {
        return new ConfigView(items, revision, mapLayers(layer -> layer.with(layer.overrides.stream().map(addEnd))));
    }

    private ConfigView keepOverrides(BiPredicate<String, ItemOverride> isKept) {
        List<Layer> kept = mapLayers(layer -> layer.with(layer.overrides.stream().filter(override -> isKept.test(layer.set, override))));
        return kept.isEmpty() ? this : new ConfigView(kept, revision);
    }

    private List<Layer> mapLayers(UnaryOperator<Layer> change) {
        return layers.stream().map(change).collect(Collectors.toList());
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
