package io.tenure.internal.web;

import io.tenure.internal.runtime.Clock;
import io.tenure.web.WebSession;
import java.util.concurrent.CompletableFuture;
import java.util.function.UnaryOperator;

/** One call that changes or rotates a web session, while it waits in a {@link ChangeQueue}. */
final class Change {
    /** Code of the program. */
    final UnaryOperator<Document> edit;
    final SessionWriter writer;
    final CompletableFuture<WebSession> result = new CompletableFuture<>();
    final long startedAt = Clock.now();
    int conflictCount;

    Change(UnaryOperator<Document> edit, SessionWriter writer) {
        this.edit = edit;
        this.writer = writer;
    }
}
