package io.tenure.internal.web;

import com.google.protobuf.ByteString;
import io.tenure.InvalidArgumentException;
import io.tenure.TenureException;
import io.tenure.etcd.KeyValue;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.webdata.Json;
import io.tenure.internal.webdata.Limits;
import io.tenure.web.WebContent;
import io.tenure.web.WebSession;
import io.tenure.web.WebSessionId;
import java.time.Duration;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.Map;
import org.jspecify.annotations.Nullable;

/** A web session with its keys and their values. It is immutable. */
final class Document implements WebSession {
    static final String PREFIX = "/sessions/";

    private final WebSessionId id;
    private final WebContent content;
    private final long leaseId;
    /** The field of Rust's store for tower-sessions, which changes must keep. */
    private final @Nullable Object tower;
    private final ByteString value;

    private Document(WebSessionId id, WebContent content, long leaseId, @Nullable Object tower, ByteString value) {
        this.id = id;
        this.content = content;
        this.leaseId = leaseId;
        this.tower = tower;
        this.value = value;
    }

    /** Returns a session that has no lease yet. */
    static Document draft(WebSessionId id, WebContent content) {
        return new Document(id, content, 0, null, encode(content, null));
    }

    Document changed(WebSessionId newId, WebContent newContent) {
        return new Document(newId, newContent, leaseId, tower, newContent.equals(content) ? value : encode(newContent, tower));
    }

    Document on(long lease) {
        return new Document(id, content, lease, tower, value);
    }

    private static ByteString encode(WebContent content, @Nullable Object tower) {
        Map<String, Object> fields = new LinkedHashMap<>();
        fields.put("user", content.user());
        fields.put("idle_ms", content.idle().toMillis());
        fields.put("data", content.data());
        ByteString value = Json.print(fields);
        Limits.checkSize(value.size());
        if (tower == null) {
            return value;
        }
        fields.put("tower", tower);
        return Json.print(fields);
    }

    static Document parse(KeyValue stored) {
        Object json = Json.parse(stored.getValue().toStringUtf8());
        Map<?, ?> fields = json instanceof Map ? (Map<?, ?>) json : Collections.emptyMap();
        Object user = fields.get("user");
        Object idle = fields.get("idle_ms");
        Object data = fields.get("data");
        if (!(user instanceof String) || !(idle instanceof Long) || !(data instanceof Map) || stored.getLease() == 0) {
            throw damaged(stored, "it needs a lease, and a JSON object with user, idle_ms and data");
        }
        try {
            @SuppressWarnings("unchecked") // The keys of JSON objects are strings.
            WebContent content = WebContent.of((String) user).withData((Map<String, ?>) data)
                    .withIdle(Duration.ofMillis(Math.min((Long) idle, Limits.MILLIS_MAX)));
            WebSessionId id = WebSessionId.parse(stored.getKey().substring(PREFIX.length()).toStringUtf8());
            return new Document(id, content, stored.getLease(), fields.get("tower"), stored.getValue());
        } catch (InvalidArgumentException e) {
            throw damaged(stored, String.valueOf(e.getMessage()));
        }
    }

    private static TenureException damaged(KeyValue stored, String reason) {
        return new TenureException("the key " + Arguments.quote(stored.getKey()) + " is not a web session (" + reason + "); delete it");
    }

    static ByteString key(WebSessionId id) {
        return ByteString.copyFromUtf8(PREFIX + Arguments.present("ID", id));
    }

    /** Returns the prefix of a user's sessions. Without the escapes, "a" would also have the sessions of "a/b". */
    static ByteString index(String user) {
        return Arguments.text("user", "/sessions-by-user/" + Arguments.present("user", user).replace("%", "%25").replace("/", "%2F") + "/");
    }

    Map<ByteString, ByteString> entries() {
        Map<ByteString, ByteString> entries = new LinkedHashMap<>();
        entries.put(key(id), value);
        if (!content.user().isEmpty()) {
            entries.put(index(content.user()).concat(ByteString.copyFromUtf8(id.toString())), ByteString.EMPTY);
        }
        return entries;
    }

    long idleMillis() {
        return content.idle().toMillis();
    }

    @Override
    public WebSessionId id() {
        return id;
    }

    @Override
    public WebContent content() {
        return content;
    }

    @Override
    public long leaseId() {
        return leaseId;
    }

    @Override
    public String toString() {
        return "web session " + id + " (" + content + ")";
    }
}
