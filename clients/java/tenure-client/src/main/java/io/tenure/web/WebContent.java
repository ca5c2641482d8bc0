package io.tenure.web;

import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.webdata.Json;
import io.tenure.internal.webdata.Limits;
import java.time.Duration;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Objects;
import org.jspecify.annotations.Nullable;

/**
 * What a web session stores. It is immutable. As JSON, it has at most 64 KiB and 127 levels of nesting.
 *
 * <p>The data takes null, strings, booleans, finite numbers, collections, and maps with strings as keys. Numbers come back as {@link Long}
 * if they have no fraction and fit, and otherwise as {@link java.math.BigDecimal}. Only -0.0 comes back as a {@link Double}.
 * Collections come back as lists.
 */
public final class WebContent {
    private static final WebContent ANONYMOUS = new WebContent("", Duration.ofMinutes(30), Collections.emptyMap());

    private final String user;
    private final Duration idle;
    private final Map<String, @Nullable Object> data;

    private WebContent(String user, Duration idle, Map<String, @Nullable Object> data) {
        this.user = user;
        this.idle = idle;
        this.data = data;
    }

    /** Returns content without a user and without data. Its idle timeout is 30 minutes. */
    public static WebContent anonymous() {
        return ANONYMOUS;
    }

    /** Like {@link #anonymous}, with a user. */
    public static WebContent of(String user) {
        return ANONYMOUS.withUser(user);
    }

    /** Returns the user, which is empty for a visitor who has not signed in. */
    public String user() {
        return user;
    }

    /** Returns how long the session lasts after it was last touched. */
    public Duration idle() {
        return idle;
    }

    /** Returns all entries. They cannot be modified. */
    public Map<String, @Nullable Object> data() {
        return data;
    }

    /** Returns a copy with another user, of up to 256 bytes. For a login, use {@link WebSessions#signIn}, which replaces the token. */
    public WebContent withUser(String user) {
        return new WebContent(Arguments.shortText("user", user), idle, data);
    }

    /** Returns a copy with another idle timeout, between 1 s and 100 years. */
    public WebContent withIdle(Duration idle) {
        return new WebContent(user, Duration.ofMillis(Limits.millis("idle timeout", idle)), data);
    }

    /** Returns a copy with only these entries. */
    public WebContent withData(Map<String, ? extends @Nullable Object> data) {
        return new WebContent(user, idle, Json.copy(Arguments.present("data", data)));
    }

    /** Returns a copy in which one entry is replaced. Null removes the entry. */
    public WebContent with(String name, @Nullable Object value) {
        Map<String, @Nullable Object> changed = new LinkedHashMap<>(data);
        if (value == null) {
            changed.remove(name);
        } else {
            changed.put(name, value);
        }
        return withData(changed);
    }

    /** Returns a copy that a JSON merge patch (RFC 7396) has changed: null removes an entry, maps are merged, and other values replace. */
    public WebContent merge(Map<String, ? extends @Nullable Object> patch) {
        return withData(Json.merge(data, Json.copy(Arguments.present("patch", patch))));
    }

    @Override
    public boolean equals(@Nullable Object other) {
        if (!(other instanceof WebContent)) {
            return false;
        }
        WebContent content = (WebContent) other;
        return user.equals(content.user) && idle.equals(content.idle) && data.equals(content.data);
    }

    @Override
    public int hashCode() {
        return Objects.hash(user, idle, data);
    }

    /** Does not show the data, which may have secrets. */
    @Override
    public String toString() {
        return "user " + Arguments.quote(user) + ", idle timeout " + idle + ", " + data.size() + " entries";
    }
}
