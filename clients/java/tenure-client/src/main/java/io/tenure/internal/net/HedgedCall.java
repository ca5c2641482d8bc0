package io.tenure.internal.net;

import io.tenure.PermissionException;
import io.tenure.Subscription;
import io.tenure.UnavailableException;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * Gets the first answer to a request. It asks the current member, and after the hedge delay or an error also all others. It asks a silent
 * endpoint again, because a proxy can pass each call of a connection to another member.
 */
final class HedgedCall<T> {
    private final Loop loop;
    private final Members members;
    private final Member first;
    private final CallTimeouts timeouts;
    private final Supplier<CompletableFuture<Void>> login;
    private final Attempt<T> attempt;
    private final CompletableFuture<T> result = new CompletableFuture<>();
    private final long startedAt = Clock.now();
    private final Map<Member, RuntimeException> errors = new HashMap<>();
    /** When each member got its latest attempt, unless one has failed since. */
    private final Map<Member, Long> askedAt = new HashMap<>();
    private final Set<Member> pausing = new HashSet<>();
    private final List<Transfer<?>> transfers = new ArrayList<>();
    private Function<Connection, CompletableFuture<?>> preparation = connection -> Futures.done();
    private boolean asksAll;

    HedgedCall(Loop loop, Members members, CallTimeouts timeouts, Supplier<CompletableFuture<Void>> login, Attempt<T> attempt) {
        this.loop = loop;
        this.members = members;
        this.timeouts = timeouts;
        this.login = login;
        this.attempt = attempt;
        first = members.current();
    }

    /** Adds a step before each attempt. */
    HedgedCall<T> preparedBy(Function<Connection, CompletableFuture<?>> step) {
        preparation = step;
        return this;
    }

    /** For requests whose late answers do not matter. Silent attempts would use up the streams that a proxy allows. */
    CompletableFuture<T> runAndCancelLosers() {
        Futures.always(result, this::cancelLosers);
        return run();
    }

    void cancelLosers() {
        transfers.forEach(each -> loop.unless(each.response, CallTimeouts.HEDGE_DELAY, each::abandon));
    }

    CompletableFuture<T> run() {
        Subscription repair = loop.onRepair(() -> result.completeExceptionally(new UnavailableException("the JVM ran out of memory")));
        Futures.always(result, repair::close);
        ask(first, Loop.RETRY_PAUSE);
        checkAfter(timeouts.hedgeDelay);
        return result;
    }

    private void ask(Member member, long pause) {
        // With the connection first, an error names its cause instead of the login.
        Link link = member.link(timeouts);
        CompletableFuture<T> answer = link.connect()
                .thenCompose(connection -> result.isDone() ? Futures.done() : login.get())
                .thenCompose(loggedIn -> link.connect())
                .thenCompose(connection -> result.isDone() ? result : send(member, connection));
        Futures.whenDone(answer, (value, thrown) -> {
            RuntimeException error = thrown == null ? null : Futures.unwrap(thrown);
            if (result.isDone()) {
                return;
            }
            if (error instanceof Errors.TokenRefused && !errors.containsKey(member)) {
                // Asking the others would move the client and all its streams whenever a token expires.
                errors.put(member, error);
                ask(member, pause);
            } else if (error instanceof UnavailableException) {
                errors.put(member, error);
                member.suspect();
                askAfter(Math.min(pause, timeouts.hedgeDelay), member);
                askAll();
            } else if (timeouts.isRenewal && error instanceof PermissionException && isAwaitingResponse()) {
                // After a change of the password, a copy cannot log in. The open stream of the first attempt still works.
                errors.put(member, error);
            } else {
                members.replace(first, member);
                Futures.forward(answer, result);
            }
        });
    }

    private CompletableFuture<T> send(Member member, Connection connection) {
        askedAt.put(member, Clock.now());
        transfers.removeIf(each -> each.response.isDone());
        return preparation.apply(connection).thenCompose(ready -> result.isDone() ? result : connection.start(attempt, transfers));
    }

    /** Attempts that fail together are retried once. */
    private void askAfter(long pause, Member member) {
        askedAt.remove(member);
        if (pausing.add(member)) {
            loop.unless(result, Loop.jittered(pause), () -> {
                pausing.remove(member);
                ask(member, 2 * pause);
            });
        }
    }

    private void askAgainIfSilent(Member member) {
        Long asked = askedAt.get(member);
        Connection connection = member.link(timeouts).established();
        if (asked == null || connection == null || connection.isCongested()) {
            return;
        }
        // Unless later requests have overtaken this one, the member may only be slow.
        boolean isOvertaken = connection.answeredUpTo > asked;
        long silenceMax = Math.max(timeouts.silenceMax(), (asked - startedAt) / 2) * (isOvertaken ? 1 : 2);
        if (Clock.now() - asked >= silenceMax) {
            boolean isLate = Clock.now() - startedAt >= 2 * timeouts.silenceMax();
            askedAt.remove(member);
            // They may lead to the silent member too.
            connection.closeIdleStreams();
            ask(member, Loop.RETRY_PAUSE);
            if (isLate && !isInTransit()) {
                // With round robin, two attempts in a row reach different members, whatever other calls do.
                ask(member, Loop.RETRY_PAUSE);
            }
        }
    }

    private boolean isAwaitingResponse() {
        return transfers.stream().anyMatch(each -> !each.response.isDone());
    }

    private boolean isInTransit() {
        return !timeouts.isRenewal && transfers.stream().anyMatch(Transfer::isInTransit);
    }

    private void askAll() {
        if (!asksAll) {
            asksAll = true;
            members.all.stream().filter(member -> !member.equals(first)).forEach(member -> ask(member, Loop.RETRY_PAUSE));
        }
    }

    private void checkAfter(long delay) {
        long answerCount = first.link(timeouts).answerCount();
        loop.unless(result, Math.min(delay, startedAt + timeouts.timeout - Clock.now()), () -> {
            long elapsed = Clock.now() - startedAt;
            if (elapsed >= timeouts.timeout) {
                result.completeExceptionally(members.unavailable(errors));
            } else if (isInTransit()) {
                checkAfter(CallTimeouts.HEDGE_DELAY);
            } else if (elapsed < timeouts.hedgeDelayMax && first.link(timeouts).answerCount() != answerCount) {
                members.all.forEach(this::askAgainIfSilent);
                checkAfter(timeouts.hedgeDelay);
            } else {
                members.all.forEach(this::askAgainIfSilent);
                (asksAll ? members.all : Collections.singletonList(first)).forEach(Member::suspect);
                askAll();
                checkAfter(CallTimeouts.HEDGE_DELAY);
            }
        });
    }
}
