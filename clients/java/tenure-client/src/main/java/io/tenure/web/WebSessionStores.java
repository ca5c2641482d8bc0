package io.tenure.web;

import java.time.Duration;

/** The part of a client that stores web sessions. Stores are cheap, and all with the same namespace see the same sessions. */
public interface WebSessionStores {
    /**
     * Returns a store whose sessions last as long as they are in use. Their tokens are not valid in any other namespace.
     *
     * @param namespace names the application: 1 to 64 characters of {@code A-Za-z0-9._-}, starting with a letter or digit
     */
    WebSessions webSessions(String namespace);

    /**
     * Like {@link #webSessions(String)}, but new sessions end after a lifetime of at least 1 s, even if they are in use. The lifetime
     * starts again when a session without a user gets one.
     */
    WebSessions webSessions(String namespace, Duration lifetime);
}
