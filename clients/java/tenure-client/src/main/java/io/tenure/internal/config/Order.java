package io.tenure.internal.config;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.protobuf.ByteString;
import io.tenure.internal.recipes.Json;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;

/** Orders the items of sets that keep the order of their file, as clients/spec/formats.md defines. */
final class Order {
    /** Follows the JSON of such a set. */
    static final String MARK = "\t";

    private Order() {}

    static boolean isKept(ByteString stored) {
        return stored.endsWith(ByteString.copyFromUtf8(MARK));
    }

    /** Returns the items with their names in the order of the model. Other names come last, sorted. */
    static JsonObject like(JsonObject items, JsonObject model) {
        return arrange(items, new JsonObject(), model).getAsJsonObject();
    }

    /** Orders a value that was merged from base and top. */
    static JsonElement arrange(JsonElement value, JsonElement base, JsonElement top) {
        if (value.isJsonArray()) {
            JsonArray list = new JsonArray();
            value.getAsJsonArray().forEach(one -> list.add(arrange(one, element(base, list.size()), element(top, list.size()))));
            return list;
        } else if (!value.isJsonObject()) {
            return value;
        }
        JsonObject fields = value.getAsJsonObject();
        Set<String> names = overlay(object(base).keySet(), object(top).keySet());
        names.addAll(Json.fieldsInOrder(fields).keySet());
        names.retainAll(fields.keySet());
        JsonObject result = new JsonObject();
        names.forEach(name -> result.add(name, arrange(fields.get(name), field(base, name), field(top, name))));
        return result;
    }

    /** The names of both swap places until they are as in top. A name that only top has stays before the next of them. */
    private static Set<String> overlay(Set<String> base, Set<String> top) {
        List<String> names = new ArrayList<>();
        Iterator<String> rest = top.iterator();
        for (String name : base) {
            do {
                names.add(top.contains(name) ? rest.next() : name);
            } while (!base.contains(names.get(names.size() - 1)));
        }
        rest.forEachRemaining(names::add);
        return new LinkedHashSet<>(names);
    }

    private static JsonObject object(JsonElement value) {
        return value.isJsonObject() ? value.getAsJsonObject() : new JsonObject();
    }

    private static JsonElement field(JsonElement value, String name) {
        return object(value).has(name) ? object(value).get(name) : new JsonObject();
    }

    private static JsonElement element(JsonElement value, int index) {
        return value.isJsonArray() && index < value.getAsJsonArray().size() ? value.getAsJsonArray().get(index) : new JsonObject();
    }
}
