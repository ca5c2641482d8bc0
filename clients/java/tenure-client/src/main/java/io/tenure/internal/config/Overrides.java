package io.tenure.internal.config;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import com.google.protobuf.ByteString;
import io.tenure.InvalidArgumentException;
import io.tenure.etcd.KeyValue;
import io.tenure.internal.recipes.Json;
import io.tenure.internal.runtime.Arguments;
import java.math.BigDecimal;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/** Applies overrides to a configuration set. An override is a key on a lease, and replaces or adds one item until that lease ends. */
final class Overrides {
    /** Begins the name of an empty key which says that an override creates its item. */
    private static final String NEW = ".new/";
    private static final int DEPTH_MAX = 100;
    private static final int NAME_BYTES_MAX = 4096;

    private Overrides() {}

    /** Adds the items and overrides of one set to those that it inherits. */
    static void addLayer(JsonObject all, JsonObject layer, ByteString prefix, List<KeyValue> keys) {
        Map<String, Long> marks = new HashMap<>();
        Map<String, KeyValue> overrides = new LinkedHashMap<>();
        for (KeyValue kv : keys) {
            String name = kv.getKey().substring(prefix.size()).toStringUtf8();
            if (name.startsWith(NEW) && kv.getValue().isEmpty()) {
                marks.put(name.substring(NEW.length()), kv.getLease());
            } else {
                overrides.put(name, kv);
            }
        }
        overrides.forEach((item, kv) -> {
            if (Objects.equals(marks.get(item), kv.getLease()) && Items.find(layer, item).isEmpty()) {
                layer.add(item, typed(kv.getValue().toStringUtf8()));
            }
        });
        Items.merge(all, layer);
        overrides.forEach((item, kv) -> {
            if (!Items.find(all, item).isEmpty()) {
                Items.put(all, item, typed(kv.getValue().toStringUtf8()));
            }
        });
    }

    /** A value is a string if it is invalid JSON, sets an item twice, or is a number in an unusual form such as 1.10. */
    private static JsonElement typed(String text) {
        try {
            JsonElement value = Json.parse(text, DEPTH_MAX, true);
            if (value.isJsonObject()) {
                Items.eachLeaf(value.getAsJsonObject(), (path, leaf) -> {
                    String name = Items.nameOf(path);
                    Arguments.require(Arguments.utf8(name).length <= NAME_BYTES_MAX, "a name is too long");
                    Arguments.require(Items.find(value.getAsJsonObject(), name).equals(path), "an item is set twice");
                });
            }
            boolean isNumber = value.isJsonPrimitive() && value.getAsJsonPrimitive().isNumber();
            return isNumber && !usualForm(value.getAsNumber()).equals(text) ? new JsonPrimitive(text) : value;
        } catch (InvalidArgumentException e) {
            return new JsonPrimitive(text);
        }
    }

    /** Writes a number as the program {@code tenure} does. */
    private static String usualForm(Number number) {
        if (!(number instanceof Double) || number.doubleValue() == 0) {
            return number.toString();
        }
        BigDecimal digits = Json.shortest(number.doubleValue());
        int exponent = digits.precision() - digits.scale() - 1;
        if (exponent < -5 || exponent >= 16) {
            return digits.scaleByPowerOfTen(-exponent).toPlainString() + (exponent < 0 ? "e" : "e+") + exponent;
        }
        return digits.toPlainString() + (digits.scale() > 0 ? "" : ".0");
    }
}
