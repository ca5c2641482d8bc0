package io.tenure.internal.web;

import io.tenure.web.WebSession;
import io.tenure.web.WebSessionId;

/** Learns when web sessions start and end. The starter for Spring Boot publishes these calls as events. */
public interface SessionListener {
    void created(WebSession session);

    void rotated(WebSessionId oldId, WebSession session);

    /** Gets the last content of a session that was ended, or whose cause of ending is unknown. */
    void deleted(WebSession session);

    /** Gets the last content of a session whose idle timeout or lifetime has run out. */
    void expired(WebSession session);
}
