package io.tenure.internal.config;

import com.google.gson.JsonArray;
import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import io.tenure.internal.recipes.Json;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** The published items and the overrides of one configuration set, without those that it inherits. It is immutable. */
final class Layer {
    final String set;
    final List<ItemOverride> overrides;

    private final JsonObject published;
    private final boolean keepsOrder;

    Layer(String set, JsonObject published, boolean keepsOrder, List<ItemOverride> overrides) {
        this.set = set;
        this.published = published;
        this.keepsOrder = keepsOrder;
        this.overrides = overrides;
    }

    /** Each layer inherits from the next one. */
    static JsonObject combine(List<Layer> layers) {
        JsonObject all = new JsonObject();
        boolean isOrdered = layers.stream().anyMatch(layer -> layer.keepsOrder);
        for (int i = layers.size() - 1; i >= 0; i--) {
            Layer layer = layers.get(i);
            JsonObject inherited = isOrdered ? all.deepCopy() : all;
            Items.merge(all, layer.withNewItems());
            for (ItemOverride override : layer.overrides) {
                if (!Items.find(all, override.item).isEmpty()) {
                    Items.put(all, override.item, override.value);
                }
            }
            if (isOrdered) {
                all = Order.arrange(all, inherited, layer.keepsOrder ? layer.published : new JsonObject()).getAsJsonObject();
            }
        }
        return isOrdered ? all : Json.sorted(all).getAsJsonObject();
    }

    private JsonObject withNewItems() {
        JsonObject items = published.deepCopy();
        overrides.stream().filter(override -> override.isNew).forEach(override -> items.add(override.item, override.value));
        return items;
    }

    Layer with(Stream<ItemOverride> others) {
        return new Layer(set, published, keepsOrder, others.collect(Collectors.toList()));
    }

    /** See "Configuration sets" in clients/spec/formats.md. */
    JsonObject toJson() {
        JsonArray list = new JsonArray();
        overrides.forEach(override -> list.add(override.toJson()));
        JsonObject saved = new JsonObject();
        saved.addProperty("set", set);
        saved.add("items", withNewItems());
        saved.add("overrides", list);
        saved.addProperty("keeps_order", keepsOrder);
        return saved;
    }

    static Layer fromJson(JsonObject saved) {
        List<ItemOverride> overrides = new ArrayList<>();
        saved.getAsJsonArray("overrides").forEach(override -> overrides.add(ItemOverride.fromJson(override.getAsJsonObject())));
        JsonObject published = saved.getAsJsonObject("items").deepCopy();
        overrides.stream().filter(override -> override.isNew).forEach(override -> published.remove(override.item));
        return new Layer(saved.get("set").getAsString(), published, new JsonPrimitive(true).equals(saved.get("keeps_order")), overrides);
    }
}
