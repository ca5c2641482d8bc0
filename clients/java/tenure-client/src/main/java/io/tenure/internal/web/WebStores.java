package io.tenure.internal.web;

import com.google.protobuf.ByteString;
import io.tenure.internal.leases.Core;
import java.util.HashMap;
import java.util.Map;

/** Creates the stores for web sessions of one client, and has the state that they share. */
public final class WebStores {
    private final Core core;
    private final SessionLeases leases;
    /** By the key of the session. Only sessions with unfinished changes have a queue. */
    private final Map<ByteString, ChangeQueue> queues = new HashMap<>();

    public WebStores(Core core) {
        this.core = core;
        leases = new SessionLeases(core);
        // A queue may have lost its next step.
        core.loop.onRepair(queues::clear);
    }

    public WebStore in(String namespace) {
        return new WebStore(core, leases, queues, new Namespace(namespace), 0);
    }
}
