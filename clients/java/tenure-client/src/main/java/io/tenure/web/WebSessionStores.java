package io.tenure.web;

import java.time.Duration;

/** The part of a client that stores web sessions. */
public interface WebSessionStores {
    /** Returns a store whose sessions last as long as they are in use. Stores are cheap, and all of them see the same sessions. */
    WebSessions webSessions();

    /**
     * Returns a store whose new sessions end after a lifetime of at least 1 s, even if they are in use. The lifetime starts again when a
     * session without a user gets one.
     */
    WebSessions webSessions(Duration lifetime);
}
