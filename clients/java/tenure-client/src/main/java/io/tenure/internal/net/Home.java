package io.tenure.internal.net;

import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Supplier;

/**
 * Spreads clients over the members. Each client picks a random member as its home, and moves there after about a minute. It does so again
 * after each failover.
 */
final class Home {
    /** The pause between two attempts is random, so that a member that has just started gets its clients back gradually. */
    private static final long PAUSE_MIN = 30 * SECOND;
    private static final long PAUSE_MAX = 90 * SECOND;
    /** A member that needs longer for a small read is too busy for more clients. */
    private static final long ANSWER_TIME_MAX = SECOND;

    private final Members members;
    private final Supplier<CompletableFuture<Void>> login;
    private final Member member;
    private long moveAt;

    Home(Members members, Supplier<CompletableFuture<Void>> login) {
        this.members = members;
        this.login = login;
        member = members.all.get(ThreadLocalRandom.current().nextInt(members.all.size()));
        moveAt = Environment.allowsSpreading() ? nextAttempt() : Long.MAX_VALUE;
    }

    private static long nextAttempt() {
        return Clock.now() + ThreadLocalRandom.current().nextLong(PAUSE_MIN, PAUSE_MAX);
    }

    void moveIfDue() {
        if (Clock.now() >= moveAt) {
            moveAt = nextAttempt();
            moveTo(member);
        }
    }

    /** Stays while the program watches leases, because such a watch misses changes when it moves. */
    CompletableFuture<Void> moveTo(Member target) {
        Member current = members.current();
        if (current.equals(target)) {
            return Futures.done();
        }
        return clusterAt(target).thenAcceptBoth(clusterAt(current), (other, own) -> {
            if (other.equals(own) && members.followers.stream().allMatch(Members.Follower::movesWithoutLoss)) {
                members.move(current, target);
            }
        });
    }

    /** Fails unless the member soon answers a linearizable read. */
    private CompletableFuture<Long> clusterAt(Member asked) {
        return login.get().thenCompose(loggedIn -> asked.calls.connect())
                .thenCompose(connection -> connection.send(Rpc.LIST, Connection.PROBE, ANSWER_TIME_MAX))
                .thenApply(response -> response.getHeader().getClusterId());
    }
}
