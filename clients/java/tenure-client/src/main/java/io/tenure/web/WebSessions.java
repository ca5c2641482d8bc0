package io.tenure.web;

import io.tenure.internal.runtime.Blocking;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.UnaryOperator;
import org.jspecify.annotations.Nullable;

/**
 * Stores what a website knows about its visitors. It always reads from the cluster, so it never returns an ended session.
 *
 * <pre>{@code
 * WebSessions sessions = tenure.webSessions("shop", Duration.ofHours(12));
 * WebToken token = WebToken.random();  // give token.secret() to the browser
 * sessions.create(token, WebContent.of("alice"));
 *
 * WebSession session = sessions.resume(cookieValues);  // with each request
 * if (session != null) {
 *     sessions.change(session.id(), content -> content.with("theme", "dark"));
 * }
 * }</pre>
 *
 * <p>A failed read does not mean that a session has ended, so keep the cookie. Sessions outlive the client, and do not work with etcd. The
 * client's user needs the permissions of {@code tenure role allow ROLE --session-namespace shop}.
 */
public interface WebSessions {
    /** Creates a session, with an unused token from {@link WebToken#random}. */
    default WebSession create(WebToken token, WebContent content) {
        return Blocking.join(createAsync(token, content));
    }

    /** Like {@link #create}, without blocking. */
    CompletableFuture<WebSession> createAsync(WebToken token, WebContent content);

    /** Returns a session, or null if it has ended. It does not restart the idle timeout. */
    default @Nullable WebSession get(WebSessionId id) {
        return Blocking.join(getAsync(id));
    }

    /** Like {@link #get}, without blocking. */
    CompletableFuture<@Nullable WebSession> getAsync(WebSessionId id);

    /** Touches and returns the first session that one of the {@link WebToken#candidates} has. Returns null if there is none. */
    default @Nullable WebSession resume(List<String> cookieValues) {
        return Blocking.join(resumeAsync(cookieValues));
    }

    /** Like {@link #resume}, without blocking. */
    CompletableFuture<@Nullable WebSession> resumeAsync(List<String> cookieValues);

    /**
     * Restarts the idle timeout. It does not show whether the session still exists. Renewals are collected for a tenth of the idle timeout,
     * and at most for a minute. If less than a fifth may be left, the call renews the session before it returns.
     */
    default void touch(WebSession session) {
        Blocking.join(touchAsync(session));
    }

    /** Like {@link #touch}, without blocking. */
    CompletableFuture<Void> touchAsync(WebSession session);

    /**
     * Passes the current content to a function, and stores the result. If another request has changed the session meanwhile, the function
     * runs again, so no change is lost. It runs on a thread of the client. If it throws, nothing is stored.
     * Concurrent changes through one client run in order, and share their writes.
     *
     * @throws WebSessionEndedException if the session has ended; it stays ended
     */
    default WebSession change(WebSessionId id, UnaryOperator<WebContent> change) {
        return Blocking.join(changeAsync(id, change));
    }

    /** Like {@link #change}, without blocking. */
    CompletableFuture<WebSession> changeAsync(WebSessionId id, UnaryOperator<WebContent> change);

    /**
     * Gives a session an unused token from {@link WebToken#random}, and so a new ID. The old token is invalid at once.
     *
     * @throws WebSessionEndedException if the session has ended
     */
    default WebSession rotate(WebSessionId id, WebToken token) {
        return Blocking.join(rotateAsync(id, token));
    }

    /** Like {@link #rotate}, without blocking. */
    CompletableFuture<WebSession> rotateAsync(WebSessionId id, WebToken token);

    /**
     * Like {@link #create}, and ends the visitor's previous session, if there is one. The new session also gets the other entries of the
     * previous one, unless that belongs to another user.
     */
    default WebSession signIn(@Nullable WebSessionId previous, WebToken token, WebContent content) {
        return Blocking.join(signInAsync(previous, token, content));
    }

    /** Like {@link #signIn}, without blocking. */
    CompletableFuture<WebSession> signInAsync(@Nullable WebSessionId previous, WebToken token, WebContent content);

    /** Returns the sessions of a user, in the order of their IDs. */
    default List<WebSession> ofUser(String user) {
        return Blocking.join(ofUserAsync(user));
    }

    /** Like {@link #ofUser}, without blocking. */
    CompletableFuture<List<WebSession>> ofUserAsync(String user);

    /** Ends a session, and says whether it existed. Afterwards, no strict cache has it. */
    default boolean end(WebSessionId id) {
        return Blocking.join(endAsync(id));
    }

    /** Like {@link #end}, without blocking. */
    CompletableFuture<Boolean> endAsync(WebSessionId id);

    /** Ends all sessions that a user has now, for example after a change of the password. Returns how many there were. */
    default int endAll(String user) {
        return Blocking.join(endAllAsync(user));
    }

    /** Like {@link #endAll}, without blocking. */
    CompletableFuture<Integer> endAllAsync(String user);
}
