package io.tenure.internal.net;

import io.tenure.UnavailableException;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;

/** Gets the first answer to a request. It asks the current member, and after the head start or an error also all others. */
final class Race<T> {
    private final Loop loop;
    private final Members members;
    private final Member first;
    private final Pace pace;
    private final Supplier<CompletableFuture<Void>> login;
    private final Attempt<T> attempt;
    private final CompletableFuture<T> result = new CompletableFuture<>();
    private final long startedAt = Clock.now();
    private final Map<Member, RuntimeException> errors = new HashMap<>();
    private boolean asksAll;

    Race(Loop loop, Members members, Pace pace, Supplier<CompletableFuture<Void>> login, Attempt<T> attempt) {
        this.loop = loop;
        this.members = members;
        this.pace = pace;
        this.login = login;
        this.attempt = attempt;
        first = members.current();
    }

    CompletableFuture<T> run() {
        ask(first, Loop.RETRY_PAUSE);
        checkAfter(pace.headStart);
        return result;
    }

    private void ask(Member member, long pause) {
        // With the connection first, an error names its cause instead of the login.
        Link link = member.link(pace);
        CompletableFuture<T> answer = link.connect()
                .thenCompose(connection -> result.isDone() ? Futures.done() : login.get())
                .thenCompose(loggedIn -> link.connect())
                .thenCompose(connection -> result.isDone() ? result : attempt.send(connection));
        answer.whenComplete((value, thrown) -> {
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
                loop.unless(result, Math.min(pause, pace.headStart), () -> ask(member, Math.min(2 * pause, pace.headStart)));
                askAll();
            } else {
                members.replace(first, member);
                Futures.forward(answer, result);
            }
        });
    }

    private void askAll() {
        if (!asksAll) {
            asksAll = true;
            members.all.stream().filter(member -> !member.equals(first)).forEach(member -> ask(member, Loop.RETRY_PAUSE));
        }
    }

    private void checkAfter(long delay) {
        long answerCount = first.link(pace).answerCount();
        loop.unless(result, Math.min(delay, startedAt + pace.timeout - Clock.now()), () -> {
            long elapsed = Clock.now() - startedAt;
            if (elapsed >= pace.timeout) {
                result.completeExceptionally(members.unavailable(errors));
            } else if (elapsed < pace.patience && first.link(pace).answerCount() != answerCount) {
                checkAfter(pace.headStart);
            } else {
                (asksAll ? members.all : Collections.singletonList(first)).forEach(Member::suspect);
                askAll();
                checkAfter(Pace.HEAD_START);
            }
        });
    }
}
