package io.tenure.driver;

import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.time.Duration;

/** One line of the input. */
final class Command {
    private final JsonObject fields;

    Command(String line) {
        fields = JsonParser.parseString(line).getAsJsonObject();
    }

    boolean has(String field) {
        return fields.has(field);
    }

    boolean isSet(String field) {
        return has(field) && fields.get(field).getAsBoolean();
    }

    String name() {
        return text("name");
    }

    String text(String field) {
        return fields.get(field).getAsString();
    }

    int count(String field) {
        return fields.get(field).getAsInt();
    }

    long id(String field) {
        return fields.get(field).getAsLong();
    }

    Duration millis(String field) {
        return Duration.ofMillis(fields.get(field).getAsLong());
    }
}
