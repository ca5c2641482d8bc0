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
    final Namespace namespace;

    private final WebSessionId id;
    private final WebContent content;
    private final long leaseId;
    /** The field of Rust's store for tower-sessions, which changes must keep. */
    private final @Nullable Object tower;
    private final ByteString value;

    private Document(Namespace namespace, WebSessionId id, WebContent content, long leaseId, @Nullable Object tower, ByteString value) {
        this.namespace = namespace;
        this.id = id;
        this.content = content;
        this.leaseId = leaseId;
        this.tower = tower;
        this.value = value;
    }

    /** Returns a session that has no lease yet. */
    static Document draft(Namespace namespace, WebSessionId id, WebContent content) {
        return new Document(namespace, id, content, 0, null, encode(content, null));
    }

    Document changed(WebSessionId newId, WebContent newContent) {
        return new Document(namespace, newId, newContent, leaseId, tower, newContent.equals(content) ? value : encode(newContent, tower));
    }

    Document on(long lease) {
        return new Document(namespace, id, content, lease, tower, value);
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

    static Document parse(Namespace namespace, KeyValue stored) {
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
            WebSessionId id = WebSessionId.parse(stored.getKey().substring(namespace.sessions().size()).toStringUtf8());
            return new Document(namespace, id, content, stored.getLease(), fields.get("tower"), stored.getValue());
        } catch (InvalidArgumentException e) {
            throw damaged(stored, String.valueOf(e.getMessage()));
        }
    }

    private static TenureException damaged(KeyValue stored, String reason) {
        return new TenureException("the key " + Arguments.quote(stored.getKey()) + " is not a web session (" + reason + "); delete it");
    }

    Map<ByteString, ByteString> entries() {
        Map<ByteString, ByteString> entries = new LinkedHashMap<>();
        entries.put(namespace.key(id), value);
        ByteString suffix = ByteString.copyFromUtf8(id.toString());
        if (!content.user().isEmpty()) {
            entries.put(namespace.userIndex(content.user()).concat(suffix), ByteString.EMPTY);
        }
        Aliases.of(content).forEach(alias -> entries.put(namespace.aliasIndex(alias).concat(suffix), ByteString.EMPTY));
        return entries;
    }

    boolean differsOnlyInData(Document other) {
        return id.equals(other.id) && content.user().equals(other.content.user()) && idleMillis() == other.idleMillis();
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
