package io.tenure.internal.net;

import io.tenure.UnavailableException;
import java.util.concurrent.CompletableFuture;

/** Sends a request to one member. After an {@link UnavailableException}, it is called again. Attempts can overlap and outlast the call. */
@FunctionalInterface
public interface Attempt<T> {
    CompletableFuture<T> send(Connection connection);
}
