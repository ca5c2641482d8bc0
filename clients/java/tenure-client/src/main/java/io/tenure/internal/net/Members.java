package io.tenure.internal.net;

import io.tenure.Metric;
import io.tenure.UnavailableException;
import io.tenure.internal.runtime.Loop;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;

/** The endpoints of a client, and the one that it asks first. */
final class Members {
    /** A stream that moves with the client. */
    interface Follower {
        void move();

        /** Says whether someone waits for its messages, so that a member that hangs must be noticed quickly. */
        boolean isAwaited();

        /** Says whether the program misses nothing if it moves. */
        boolean movesWithoutLoss();
    }

    final List<Member> all;
    final Set<Follower> followers = new LinkedHashSet<>();

    private final Loop loop;
    private Member current;

    Members(Loop loop, Login login, List<Endpoint> endpoints) {
        this.loop = loop;
        all = endpoints.stream().map(endpoint -> new Member(loop, login, endpoint)).collect(Collectors.toList());
        current = all.get(0);
    }

    Member current() {
        return current;
    }

    /** Switches to a member that was faster, unless another request has caused a switch meanwhile. */
    void replace(Member slower, Member faster) {
        if (move(slower, faster)) {
            loop.count(Metric.FAILOVERS, 1);
        }
    }

    /** Returns false if the client is no longer at the first member, or if both are the same. */
    boolean move(Member from, Member to) {
        if (!current.equals(from) || current.equals(to)) {
            return false;
        }
        current = to;
        loop.log.info("switched from " + from.endpoint + " to " + to.endpoint);
        new ArrayList<>(followers).forEach(Follower::move);
        return true;
    }

    UnavailableException unavailable(Map<Member, RuntimeException> errors) {
        List<String> causes = new ArrayList<>();
        for (Member member : all) {
            RuntimeException error = errors.get(member);
            causes.add(member.endpoint + ": " + (error == null ? "no answer in time" : error.getMessage()));
        }
        if (errors.values().stream().anyMatch(Errors::isOverload)) {
            return new UnavailableException("the cluster has refused the call (" + String.join("; ", causes)
                    + "); send fewer requests, or check --max-client-request-rate");
        }
        return new UnavailableException("the cluster did not answer (" + String.join("; ", causes)
                + "); check the endpoints, the TLS settings, and that a majority of the members runs");
    }
}
