package io.tenure.internal.config;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import io.tenure.internal.runtime.Clock;

/** A value that replaces or adds one item, until the lease of its key ends. It is immutable. */
final class ItemOverride {
    final String item;
    final JsonElement value;
    /** Says that the item ends with its override. */
    final boolean isNew;
    final long lease;
    /** It is {@link Clock#FOREVER} if the end is unknown. */
    final long end;

    private final long endsUnixMillis;

    ItemOverride(String item, JsonElement value, boolean isNew, long lease) {
        this(item, value, isNew, lease, 0);
    }

    private ItemOverride(String item, JsonElement value, boolean isNew, long lease, long endsUnixMillis) {
        this.item = item;
        this.value = value;
        this.isNew = isNew;
        this.lease = lease;
        this.endsUnixMillis = endsUnixMillis;
        long left = Clock.fromMillis(Math.max(endsUnixMillis - System.currentTimeMillis(), 0));
        end = endsUnixMillis == 0 ? Clock.FOREVER : Math.min(Clock.now() + left, Clock.FOREVER);
    }

    ItemOverride endingIn(long millis) {
        return new ItemOverride(item, value, isNew, lease, System.currentTimeMillis() + millis);
    }

    static ItemOverride fromJson(JsonObject saved) {
        long ends = saved.has("ends_unix_ms") ? saved.get("ends_unix_ms").getAsLong() : 0;
        JsonElement value = saved.get("value").deepCopy();
        return new ItemOverride(saved.get("item").getAsString(), value, saved.get("is_new").getAsBoolean(), 0, ends);
    }

    JsonObject toJson() {
        JsonObject saved = new JsonObject();
        saved.addProperty("item", item);
        saved.add("value", value);
        saved.addProperty("is_new", isNew);
        if (endsUnixMillis != 0) {
            saved.addProperty("ends_unix_ms", endsUnixMillis);
        }
        return saved;
    }
}
