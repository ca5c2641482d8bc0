package io.tenure.internal.net;

import io.tenure.internal.runtime.Loop;

/** An endpoint with its connections. Renewals have their own, so that they never wait behind other calls. */
final class Member {
    final Endpoint endpoint;
    final Link calls;
    final Link renewals;

    Member(Loop loop, Login login, Endpoint endpoint) {
        this.endpoint = endpoint;
        calls = new Link(loop, login, endpoint);
        renewals = new Link(loop, login, endpoint);
    }

    Link link(CallTimeouts timeouts) {
        return timeouts.isRenewal ? renewals : calls;
    }

    void suspect() {
        calls.suspect();
        renewals.suspect();
    }
}
