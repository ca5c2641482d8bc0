package io.tenure.internal.services;

import static java.util.Objects.requireNonNull;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonNull;
import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import com.google.protobuf.ByteString;
import io.tenure.InvalidArgumentException;
import io.tenure.internal.recipes.Json;
import io.tenure.internal.recipes.Names;
import io.tenure.internal.runtime.Arguments;
import io.tenure.services.Health;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/** The value of an instance's key, in the formats of clients/spec/formats.md. It does not change after it is decoded. */
final class Value {
    /** Begins the output of a healthy instance with a warning. */
    private static final String WARNING = "[warning]";
    private static final Pattern ENDPOINT = Pattern.compile("(?:\\[([^\\[\\]/]*)\\]|([^\\[\\]/:]*)):([0-9]{1,5})");
    private static final Pattern PORT = Pattern.compile("[0-9]{1,5}");

    final List<String> tags = new ArrayList<>();
    final Map<String, String> meta = new TreeMap<>();
    String address = "";
    int port;
    Health health = Health.passing("");
    /** The process that wrote the value gives way to a newer one. */
    boolean isStandIn;

    private Value() {}

    static ByteString encode(ServiceSpec service, Health health, boolean isStandIn) {
        JsonObject json = new JsonObject();
        json.addProperty("address", service.address);
        if (service.port != 0) {
            json.addProperty("port", service.port);
        }
        json.add("tags", Json.fromJava(service.tags, 1));
        json.add("meta", Json.fromJava(service.meta, 1));
        json.addProperty("health", health.isCritical() ? "critical" : "healthy");
        json.addProperty("output", Output.cut(outputOf(health)));
        if (isStandIn) {
            json.addProperty("stand_in", true);
        }
        return ByteString.copyFromUtf8(json.toString());
    }

    private static String outputOf(Health health) {
        if (health.level() == Health.Level.WARNING) {
            return Names.trim(WARNING + " " + health.output());
        }
        return !health.isCritical() && health.output().startsWith(WARNING) ? " " + health.output() : health.output();
    }

    /** An invalid value is critical, so that its author sees the mistake. */
    static Value decode(String id, ByteString bytes) {
        try {
            Arguments.require(bytes.isValidUtf8(), "it is not UTF-8");
            String text = Names.trim(strip(bytes.toStringUtf8(), '\ufeff'));
            if (!text.startsWith("{")) {
                return ofText(id, strip(text, '"'));
            }
            JsonObject json = Json.parse(text, Json.DEPTH_MAX, false).getAsJsonObject();
            return json.has("address") ? ofTenure(json) : ofEtcd(json);
        } catch (InvalidArgumentException e) {
            Value invalid = new Value();
            invalid.health = Health.critical("invalid value: " + e.getMessage());
            return invalid;
        }
    }

    private static String strip(String text, char unwanted) {
        return Names.trim(text, c -> c == unwanted);
    }

    /** Some programs put the endpoint into the key, and a word such as "up" into the value. */
    private static Value ofText(String id, String text) {
        Value ofText = at(text);
        Value ofId = at(id);
        if (text.chars().noneMatch(Names::isSpace) && (ofText.port != 0 || ofId.port == 0)) {
            return ofText;
        }
        Value value = ofId.port != 0 ? ofId : new Value();
        value.health = Health.passing(text);
        return value;
    }

    private static Value at(String endpoint) {
        Value value = new Value();
        Matcher parts = ENDPOINT.matcher(endpoint);
        value.address = endpoint;
        if (parts.matches() && isPort(requireNonNull(parts.group(3)))) {
            value.address = requireNonNull(parts.group(endpoint.startsWith("[") ? 1 : 2));
            value.port = Integer.parseInt(parts.group(3));
        }
        return value;
    }

    private static boolean isPort(String text) {
        return PORT.matcher(text).matches() && Integer.parseInt(text) <= Addresses.PORT_MAX;
    }

    private static Value ofTenure(JsonObject json) {
        Value value = new Value();
        value.address = string("address", json.get("address"));
        JsonElement port = json.asMap().getOrDefault("port", JsonNull.INSTANCE);
        Arguments.require(port.isJsonNull() || isPort(port.toString()), "port must be a number up to " + Addresses.PORT_MAX);
        value.port = port.isJsonNull() ? 0 : port.getAsInt();
        JsonElement tags = json.asMap().getOrDefault("tags", new JsonArray());
        Arguments.require(tags.isJsonArray(), "tags must be a list");
        tags.getAsJsonArray().forEach(tag -> value.tags.add(string("a tag", tag)));
        JsonElement meta = json.asMap().getOrDefault("meta", new JsonObject());
        Arguments.require(meta.isJsonObject(), "meta must be an object");
        meta.getAsJsonObject().asMap().forEach((name, field) -> value.meta.put(name, string("a value in meta", field)));
        value.health = healthIn(json);
        value.isStandIn = new JsonPrimitive(true).equals(json.get("stand_in"));
        return value;
    }

    private static Health healthIn(JsonObject json) {
        String health = json.has("health") ? string("health", json.get("health")) : "healthy";
        String output = json.has("output") ? string("output", json.get("output")) : "";
        if (health.equals("critical")) {
            return Health.critical(output);
        }
        Arguments.require(health.equals("healthy"), "health must be healthy or critical");
        return output.startsWith(WARNING) ? Health.warning(output.substring(WARNING.length())) : Health.passing(output);
    }

    /** Reads what the package naming of etcd's client writes. */
    private static Value ofEtcd(JsonObject json) {
        Value value = at(string("address", json.get(json.has("Addr") ? "Addr" : "addr")));
        if (json.get("Metadata") instanceof JsonObject) {
            json.getAsJsonObject("Metadata").asMap().forEach((name, field) -> value.meta.put(name, Json.plain(field)));
        }
        return value;
    }

    private static String string(String what, @Nullable JsonElement field) {
        Arguments.require(Json.isString(field), what + " must be a string");
        return requireNonNull(field).getAsString();
    }
}
