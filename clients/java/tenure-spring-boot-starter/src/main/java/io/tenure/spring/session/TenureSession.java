package io.tenure.spring.session;

import static java.util.Objects.requireNonNull;

import io.tenure.InvalidArgumentException;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.web.Aliases;
import io.tenure.web.WebContent;
import io.tenure.web.WebSession;
import io.tenure.web.WebSessionEndedException;
import io.tenure.web.WebSessionId;
import io.tenure.web.WebSessions;
import io.tenure.web.WebToken;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.UnaryOperator;
import org.jspecify.annotations.Nullable;
import org.springframework.session.Session;

/** An HTTP session in Tenure. Its ID is the one that {@code tenure session ls} shows. It is not the cookie, and is not secret. */
public final class TenureSession implements Session {
    /** Leases need a TTL, so this one stands for a session that never expires. */
    static final Duration NEVER = Duration.ofDays(36_500);
    /** The attribute through which {@link TokenResolver} gets a new token. It is neither listed nor stored. */
    static final String NEW_TOKEN = TenureSession.class.getName() + ".NEW_TOKEN";
    /** Spring adds these for session-scoped beans. They are not stored, because they can name any method. */
    private static final String DESTRUCTION_CALLBACKS =
            "org.springframework.web.context.request.ServletRequestAttributes.DESTRUCTION_CALLBACK.";

    private static final String TIMES = "@spring";
    private static final String CREATED = "created_ms";
    private static final String ACCESSED = "accessed_ms";

    final String namespace;

    private final WebSessions store;
    private final Attributes attributes;
    private final Instant createdAt;
    /** The threads of an asynchronous request can save at the same time. */
    private final Lock writing = new ReentrantLock();
    private volatile WebSessionId id;
    private volatile Instant accessedAt;
    private volatile Duration idle;
    private volatile @Nullable WebToken newToken;
    private volatile @Nullable WebSession stored;
    private volatile boolean hasEnded;
    private Duration storedIdle;

    /** Starts a session that the first save creates. */
    TenureSession(WebSessions store, String namespace, AttributeCodec codec, Duration idle) {
        WebToken token = WebToken.random();
        this.store = store;
        this.namespace = namespace;
        this.idle = idle;
        storedIdle = idle;
        attributes = new Attributes(codec, Map.of());
        newToken = token;
        id = token.id();
        createdAt = Instant.now().truncatedTo(ChronoUnit.MILLIS);
        accessedAt = createdAt;
    }

    TenureSession(WebSessions store, String namespace, AttributeCodec codec, WebSession stored) {
        Map<String, @Nullable Object> data = new HashMap<>(stored.content().data());
        Object times = data.remove(TIMES);
        data.remove(Aliases.ENTRY);
        this.store = store;
        this.namespace = namespace;
        this.stored = stored;
        attributes = new Attributes(codec, data);
        id = stored.id();
        idle = stored.content().idle();
        storedIdle = idle;
        createdAt = time(times, CREATED);
        accessedAt = time(times, ACCESSED);
    }

    /** The sessions of other languages have no times. */
    private static Instant time(@Nullable Object times, String name) {
        return times instanceof Map<?, ?> fields && fields.get(name) instanceof Long millis ? Instant.ofEpochMilli(millis) : Instant.now();
    }

    @Override
    public String getId() {
        return id.toString();
    }

    /** Returns the user as of the last read or save, even if another language has signed the visitor in. Empty if there is none. */
    public String getUser() {
        WebSession session = stored;
        return session == null ? "" : session.content().user();
    }

    /** Replaces the token. The old one is invalid at once. */
    @Override
    public String changeSessionId() {
        WebToken token = WebToken.random();
        try {
            write(() -> {
                if (stored != null) {
                    stored = store.rotate(id, token);
                }
                newToken = token;
                id = token.id();
            });
        } catch (WebSessionEndedException e) {
            // After a double click on the login, the other request has replaced the token. The visitor keeps that one.
        }
        return getId();
    }

    @Override
    @SuppressWarnings({"unchecked", "TypeParameterUnusedInFormals"}) // Spring's interface leaves the type to the caller.
    public <T> @Nullable T getAttribute(String name) {
        return (T) (NEW_TOKEN.equals(name) ? newToken : attributes.get(Arguments.present("name of the attribute", name)));
    }

    @Override
    public Set<String> getAttributeNames() {
        return attributes.names();
    }

    @Override
    public void setAttribute(String name, @Nullable Object value) {
        if (TIMES.equals(name) || Aliases.ENTRY.equals(name) || NEW_TOKEN.equals(name)) {
            throw new InvalidArgumentException("the attribute " + name + " is reserved; choose another name");
        }
        if (!Arguments.present("name of the attribute", name).startsWith(DESTRUCTION_CALLBACKS)) {
            attributes.set(name, value);
        }
    }

    @Override
    public void removeAttribute(String name) {
        setAttribute(name, null);
    }

    @Override
    public Instant getCreationTime() {
        return createdAt;
    }

    /** Restarts the idle timeout now, so that the session does not expire during the request. The given time does not affect that. */
    @Override
    public void setLastAccessedTime(Instant time) {
        accessedAt = Arguments.present("time", time);
        WebSession session = stored;
        if (session != null) {
            store.touch(session);
        }
    }

    /** Requests that change nothing write nothing, so only the lease knows about them. */
    void noteRenewal(Instant time) {
        if (time.isAfter(accessedAt)) {
            accessedAt = time;
        }
    }

    @Override
    public Instant getLastAccessedTime() {
        return accessedAt;
    }

    /** Sets an idle timeout of at least 1 s. If it is negative, the session does not expire. If it is zero, the next save ends it. */
    @Override
    public void setMaxInactiveInterval(Duration interval) {
        idle = Arguments.present("idle timeout", interval).isZero() ? interval : toIdle(interval);
    }

    static Duration toIdle(Duration interval) {
        return interval.isNegative() || interval.compareTo(NEVER) > 0 ? NEVER : WebContent.anonymous().withIdle(interval).idle();
    }

    @Override
    public Duration getMaxInactiveInterval() {
        return idle.compareTo(NEVER) >= 0 ? Duration.ofSeconds(-1) : idle;
    }

    /** Says whether a write or an event has shown that the session has ended. The cluster decides that, not the clock of this machine. */
    @Override
    public boolean isExpired() {
        return hasEnded;
    }

    void save() {
        write(() -> {
            Duration wantedIdle = idle;
            if (wantedIdle.isZero()) {
                store.end(id);
                markEnded();
                return;
            }
            Map<String, @Nullable Object> changes = attributes.changes();
            if (stored == null) {
                stored = store.create(requireNonNull(newToken), edit(changes, wantedIdle).apply(WebContent.anonymous()));
            } else if (!wantedIdle.equals(storedIdle)) {
                stored = store.change(id, edit(changes, wantedIdle));
            } else if (!changes.isEmpty()) {
                stored = store.change(id, edit(changes, null));
            }
            attributes.markStored(changes);
            storedIdle = wantedIdle;
        });
    }

    /** Applies only what this request has changed, so that concurrent requests keep each other's changes. */
    private UnaryOperator<WebContent> edit(Map<String, @Nullable Object> changes, @Nullable Duration newIdle) {
        String newUser = Principals.dependsOn(changes.keySet()) ? Principals.of(this) : null;
        List<String> aliases = newUser == null ? List.of() : Principals.aliasesOf(this);
        return content -> {
            Map<String, @Nullable Object> data = new LinkedHashMap<>(content.data());
            changes.forEach((name, entry) -> data.compute(name, (key, old) -> entry));
            data.put(TIMES, Map.of(CREATED, createdAt.toEpochMilli(), ACCESSED, accessedAt.toEpochMilli()));
            // The session still belongs to its login at the provider if the application replaces the principal.
            if (!Aliases.of(content).containsAll(aliases)) {
                data.put(Aliases.ENTRY, aliases);
            }
            String user = data.containsKey(Principals.EXPIRED) ? "" : Objects.requireNonNullElse(newUser, content.user());
            return content.withData(data).withUser(user).withIdle(Objects.requireNonNullElse(newIdle, content.idle()));
        };
    }

    /** If a logout has come first, the change fails. Spring saves again at the end of the request, which then does nothing. */
    private void write(Runnable operation) {
        writing.lock();
        try {
            if (!hasEnded) {
                operation.run();
            }
        } catch (WebSessionEndedException e) {
            markEnded();
            // Spring Security ends a surplus session during another login, which must not fail if that session has just ended.
            if (attributes.get(Principals.EXPIRED) == null) {
                throw e;
            }
        } finally {
            writing.unlock();
        }
    }

    void markEnded() {
        hasEnded = true;
        newToken = null;
    }
}
