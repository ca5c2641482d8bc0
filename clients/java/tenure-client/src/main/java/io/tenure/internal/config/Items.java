package io.tenure.internal.config;

import com.google.gson.JsonElement;
import com.google.gson.JsonNull;
import com.google.gson.JsonObject;
import io.tenure.internal.recipes.Json;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.function.BiConsumer;
import java.util.function.Predicate;

/** Finds and changes items by their dotted names, as clients/spec/formats.md defines. An empty path means that there is no item. */
final class Items {
    static final int NAME_BYTES_MAX = 256;

    private Items() {}

    /** Visits the values that are not objects, and the empty objects, in order. The path is valid only during the call. */
    static void eachLeaf(JsonObject items, BiConsumer<List<String>, JsonElement> visitor) {
        eachLeaf(items, new ArrayList<>(), visitor);
    }

    private static void eachLeaf(JsonObject items, List<String> path, BiConsumer<List<String>, JsonElement> visitor) {
        Json.fieldsInOrder(items).forEach((name, value) -> {
            path.add(name);
            if (isLeaf(value)) {
                visitor.accept(path, value);
            } else {
                eachLeaf(value.getAsJsonObject(), path, visitor);
            }
            path.remove(path.size() - 1);
        });
    }

    private static boolean isLeaf(JsonElement value) {
        return !value.isJsonObject() || value.getAsJsonObject().isEmpty();
    }

    static String nameOf(List<String> path) {
        return String.join(".", path);
    }

    static List<String> find(JsonObject items, String name) {
        List<String> path = find(items, name, Items::isLeaf);
        return path.isEmpty() ? find(items, name, JsonElement::isJsonObject) : path;
    }

    private static List<String> find(JsonObject items, String name, Predicate<JsonElement> isWanted) {
        if (items.has(name) && isWanted.test(items.get(name))) {
            return new ArrayList<>(Collections.singleton(name));
        }
        for (int dot = name.indexOf('.'); dot >= 0; dot = name.indexOf('.', dot + 1)) {
            JsonElement inner = items.get(name.substring(0, dot));
            if (inner instanceof JsonObject) {
                List<String> path = find((JsonObject) inner, name.substring(dot + 1), isWanted);
                if (!path.isEmpty()) {
                    path.add(0, name.substring(0, dot));
                    return path;
                }
            }
        }
        return new ArrayList<>();
    }

    /** A missing item is JSON's null. */
    static JsonElement get(JsonObject items, String name) {
        List<String> path = find(items, name);
        JsonElement value = path.isEmpty() ? JsonNull.INSTANCE : items;
        for (String step : path) {
            value = value.getAsJsonObject().get(step);
        }
        return value;
    }

    /** Replaces an item where it is, or adds it. */
    static void put(JsonObject items, String name, JsonElement value) {
        List<String> found = find(items, name);
        if (value.isJsonObject()) {
            // An item of the new object may exist with another nesting, and would hide the new value.
            eachLeaf(value.getAsJsonObject(), (inner, leaf) -> remove(items, find(items, name + "." + nameOf(inner), Items::isLeaf)));
        }
        insert(items, found.isEmpty() ? Collections.singletonList(name) : found, value);
    }

    static void merge(JsonObject items, JsonObject more) {
        eachLeaf(more, (path, value) -> {
            String name = nameOf(path);
            if (!value.isJsonObject() || find(items, name).isEmpty()) {
                List<String> found = find(items, name, Items::isLeaf);
                insert(items, found.isEmpty() ? path : found, value);
            }
        });
    }

    static void patch(JsonObject items, JsonObject changes) {
        eachLeaf(changes, (path, value) -> {
            List<String> found = find(items, nameOf(path));
            if (value.isJsonNull()) {
                remove(items, found);
            } else if (found.isEmpty() || !value.isJsonObject()) {
                insert(items, found.isEmpty() ? path : found, value);
            }
        });
    }

    /** If a name is needed both for a value and for an object, the items of the object get dotted names. */
    private static void insert(JsonObject items, List<String> path, JsonElement value) {
        String name = path.get(0);
        if (path.size() > 1) {
            JsonElement inner = items.asMap().computeIfAbsent(name, missing -> new JsonObject());
            if (inner.isJsonObject()) {
                insert(inner.getAsJsonObject(), path.subList(1, path.size()), value);
            } else {
                insert(items, Collections.singletonList(nameOf(path)), value);
            }
            return;
        }
        JsonElement displaced = items.asMap().put(name, value.deepCopy());
        if (displaced instanceof JsonObject && !value.isJsonObject()) {
            eachLeaf((JsonObject) displaced, (inner, leaf) -> {
                String dotted = name + "." + nameOf(inner);
                if (!leaf.isJsonObject() || !items.has(dotted)) {
                    insert(items, Collections.singletonList(dotted), leaf);
                }
            });
        }
    }

    /** Also removes the objects around the value that become empty. */
    private static void remove(JsonObject items, List<String> path) {
        if (path.size() > 1) {
            remove(items.getAsJsonObject(path.get(0)), path.subList(1, path.size()));
        }
        if (path.size() == 1 || (path.size() > 1 && isLeaf(items.get(path.get(0))))) {
            items.remove(path.get(0));
        }
    }
}
