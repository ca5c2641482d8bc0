package io.tenure.internal.web;

import com.google.protobuf.ByteString;
import io.tenure.internal.leases.Core;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;

/** Creates the stores for web sessions of one client, and has the state that they share. */
public final class WebStores {
    private final Core core;
    private final SessionLeases leases;
    /** By the key of the session. Only sessions with unfinished changes have a queue. */
    private final Map<ByteString, ChangeQueue> queues = new HashMap<>();
    private final WebStore withoutNamespace;
    private final AtomicBoolean hasWarned = new AtomicBoolean();

    public WebStores(Core core) {
        this.core = core;
        leases = new SessionLeases(core);
        withoutNamespace = new WebStore(core, leases, queues, Namespace.NONE, 0);
        // A queue may have lost its next step.
        core.loop.onRepair(queues::clear);
    }

    public WebStore in(String namespace) {
        return new WebStore(core, leases, queues, Namespace.named(namespace), 0);
    }

    public WebStore withoutNamespace() {
        if (!hasWarned.getAndSet(true)) {
            core.loop.log.warn("the web sessions have no namespace, so all applications without one share their logins; "
                    + "pass a namespace to webSessions, or set tenure.web-sessions.namespace in Spring Boot");
        }
        return withoutNamespace;
    }
}
