package io.tenure.internal.config;

import com.google.gson.JsonObject;
import com.google.protobuf.ByteString;
import io.tenure.etcd.KeyValue;
import io.tenure.internal.recipes.Json;
import java.util.List;
import java.util.function.Predicate;
import java.util.stream.Collectors;

/** The published items and the overrides of one configuration set, without those that it inherits. It is immutable. */
final class Layer {
    final List<KeyValue> overrides;

    private final JsonObject published;
    private final boolean keepsOrder;
    private final ByteString overridesPrefix;

    Layer(JsonObject published, boolean keepsOrder, ByteString overridesPrefix, List<KeyValue> overrides) {
        this.published = published;
        this.keepsOrder = keepsOrder;
        this.overridesPrefix = overridesPrefix;
        this.overrides = overrides;
    }

    /** Each layer inherits from the next one. */
    static JsonObject combine(List<Layer> layers) {
        JsonObject all = new JsonObject();
        boolean isOrdered = layers.stream().anyMatch(layer -> layer.keepsOrder);
        for (int i = layers.size() - 1; i >= 0; i--) {
            Layer layer = layers.get(i);
            JsonObject inherited = isOrdered ? all.deepCopy() : all;
            Overrides.addLayer(all, layer.published.deepCopy(), layer.overridesPrefix, layer.overrides);
            if (isOrdered) {
                all = Order.arrange(all, inherited, layer.keepsOrder ? layer.published : new JsonObject()).getAsJsonObject();
            }
        }
        return isOrdered ? all : Json.sorted(all).getAsJsonObject();
    }

    Layer keepOverrides(Predicate<KeyValue> isKept) {
        return new Layer(published, keepsOrder, overridesPrefix, overrides.stream().filter(isKept).collect(Collectors.toList()));
    }
}
