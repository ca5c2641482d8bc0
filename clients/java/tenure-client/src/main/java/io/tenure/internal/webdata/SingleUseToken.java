package io.tenure.internal.webdata;

import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Futures;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;

/** The base class of web tokens. It makes sure that only a newly generated token is given to a session, and only once. */
public abstract class SingleUseToken {
    private final AtomicBoolean isUnused;

    protected SingleUseToken(boolean isUnused) {
        this.isUnused = new AtomicBoolean(isUnused);
    }

    /** Runs an operation that gives a token to a session. A used token could bring back an ended session, or replace a live one. */
    public static <T> CompletableFuture<T> spend(Object token, Supplier<CompletableFuture<T>> operation) {
        boolean isAccepted = token instanceof SingleUseToken && ((SingleUseToken) token).isUnused.getAndSet(false);
        Arguments.require(isAccepted, "the token was used before, or comes from a visitor; get a new one from WebToken.random()");
        return Futures.start(operation).whenComplete((session, error) -> ((SingleUseToken) token).isUnused.set(error != null));
    }
}
