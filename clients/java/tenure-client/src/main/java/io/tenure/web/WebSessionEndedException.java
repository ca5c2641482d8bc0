package io.tenure.web;

import io.tenure.NotFoundException;

/** A web session has ended, or never existed. No other error means that the visitor is signed out. */
public class WebSessionEndedException extends NotFoundException {
    private static final long serialVersionUID = 1L;

    /** The message names the session. */
    public WebSessionEndedException(WebSessionId id) {
        super("the web session " + id + " has ended, or never existed; the visitor must sign in again");
    }
}
