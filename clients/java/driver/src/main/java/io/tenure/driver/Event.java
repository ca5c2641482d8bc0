package io.tenure.driver;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import io.tenure.InvalidArgumentException;
import io.tenure.LeaseLostException;
import io.tenure.LockTimeoutException;
import io.tenure.PermissionException;
import io.tenure.UnavailableException;
import io.tenure.UnknownOutcomeException;
import java.util.List;
import org.jspecify.annotations.Nullable;

/** One line of the output. */
final class Event {
    private final JsonObject fields = new JsonObject();

    Event(String kind) {
        fields.addProperty("event", kind);
    }

    static Event error(Exception error) {
        return new Event("error").with("kind", kindOf(error)).with("message", error.toString());
    }

    private static String kindOf(Exception error) {
        return switch (error) {
            case LockTimeoutException _ -> "timeout";
            case LeaseLostException _ -> "lost";
            case InvalidArgumentException _ -> "invalid";
            case UnavailableException _, UnknownOutcomeException _ -> "unavailable";
            case PermissionException _ -> "permission";
            default -> "other";
        };
    }

    Event with(String field, @Nullable String value) {
        fields.addProperty(field, value);
        return this;
    }

    Event with(String field, long value) {
        fields.addProperty(field, value);
        return this;
    }

    Event with(String field, boolean value) {
        fields.addProperty(field, value);
        return this;
    }

    Event with(String field, List<Long> values) {
        JsonArray array = new JsonArray();
        values.forEach(array::add);
        fields.add(field, array);
        return this;
    }

    Event withJson(String field, JsonElement value) {
        fields.add(field, value);
        return this;
    }

    /** Writes the line at once, so that neither another thread nor the exit splits it. */
    void print() {
        System.out.writeBytes((fields + "\n").getBytes(UTF_8));
        System.out.flush();
    }
}
