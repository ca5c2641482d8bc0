package io.tenure.internal.config;

import com.google.gson.JsonObject;
import com.google.protobuf.ByteString;
import io.tenure.etcd.KeyValue;
import java.util.List;
import java.util.function.Predicate;
import java.util.stream.Collectors;

/** The published items and the overrides of one configuration set, without those that it inherits. It is immutable. */
final class Layer {
    final List<KeyValue> overrides;

    private final JsonObject published;
    private final ByteString overridesPrefix;

    Layer(JsonObject published, ByteString overridesPrefix, List<KeyValue> overrides) {
        this.published = published;
        this.overridesPrefix = overridesPrefix;
        this.overrides = overrides;
    }

    /** Each layer inherits from the next one. */
    static JsonObject combine(List<Layer> layers) {
        JsonObject all = new JsonObject();
        for (int i = layers.size() - 1; i >= 0; i--) {
            Layer layer = layers.get(i);
            Overrides.addLayer(all, layer.published.deepCopy(), layer.overridesPrefix, layer.overrides);
        }
        return all;
    }

    Layer keepOverrides(Predicate<KeyValue> isKept) {
        return new Layer(published, overridesPrefix, overrides.stream().filter(isKept).collect(Collectors.toList()));
    }
}
