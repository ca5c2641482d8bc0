package io.tenure.internal.web;

import static java.util.concurrent.CompletableFuture.completedFuture;

import com.google.protobuf.ByteString;
import io.tenure.TenureException;
import io.tenure.Watch;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.TxnRequest;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.leases.Core;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.webdata.Limits;
import io.tenure.internal.webdata.SingleUseToken;
import io.tenure.web.WebContent;
import io.tenure.web.WebSession;
import io.tenure.web.WebSessionId;
import io.tenure.web.WebSessions;
import io.tenure.web.WebToken;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.UnaryOperator;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/** Creates and reads web sessions, and starts the other operations on the client's event loop. */
public final class WebStore implements WebSessions {
    /** The loop parses so many sessions of the largest size in a few milliseconds. */
    private static final int READS_PER_TXN = 16;
    /** A program that learns of a session's end later than this repeats the cleanup. */
    private static final Duration CLEANUP_CLAIM_TTL = Duration.ofHours(1);

    private final Core core;
    private final SessionLeases leases;
    private final Map<ByteString, ChangeQueue> queues;
    private final Namespace namespace;
    /** 0 means no limit. */
    private final long lifetimeMillis;

    WebStore(Core core, SessionLeases leases, Map<ByteString, ChangeQueue> queues, Namespace namespace, long lifetimeMillis) {
        this.core = core;
        this.leases = leases;
        this.queues = queues;
        this.namespace = namespace;
        this.lifetimeMillis = lifetimeMillis;
    }

    public WebSessions withLifetime(Duration lifetime) {
        return new WebStore(core, leases, queues, namespace, Limits.millis("lifetime", lifetime));
    }

    @Override
    public CompletableFuture<WebSession> createAsync(WebToken token, WebContent content) {
        Document draft = Document.draft(namespace, Arguments.present("token", token).id(), Arguments.present("content", content));
        return core.loop.submit(() -> SingleUseToken.spend(token, () -> store(draft)));
    }

    private CompletableFuture<WebSession> store(Document draft) {
        return leases.grant(draft.idleMillis(), lifetimeMillis, draft.entries()).thenApply(lease -> draft.on(lease.getId()));
    }

    @Override
    public CompletableFuture<@Nullable WebSession> getAsync(WebSessionId id) {
        ByteString key = namespace.key(id);
        return core.loop.submit(() -> core.store.get(key).thenApply(stored -> stored == null ? null : Document.parse(namespace, stored)));
    }

    /** Like {@link #getAsync}, but a damaged session counts as missing, so that its visitor can sign in again. */
    public CompletableFuture<@Nullable WebSession> getIfIntactAsync(WebSessionId id) {
        ByteString key = namespace.key(id);
        return core.loop.submit(() -> read(key));
    }

    private CompletableFuture<@Nullable WebSession> read(ByteString key) {
        return core.store.get(key).thenApply(stored -> {
            try {
                return stored == null ? null : Document.parse(namespace, stored);
            } catch (TenureException e) {
                core.loop.log.warn("ignoring a web session: " + e.getMessage());
                return null;
            }
        });
    }

    @Override
    public CompletableFuture<@Nullable WebSession> resumeAsync(List<String> cookieValues) {
        Iterator<WebToken> tokens = WebToken.candidates(cookieValues).iterator();
        return core.loop.submit(() -> resumeFirst(tokens));
    }

    private CompletableFuture<@Nullable WebSession> resumeFirst(Iterator<WebToken> tokens) {
        if (!tokens.hasNext()) {
            return completedFuture(null);
        }
        CompletableFuture<@Nullable WebSession> found = read(namespace.key(tokens.next().id()));
        return found.thenCompose(session -> session == null ? resumeFirst(tokens) : renew(session).thenCompose(done -> found));
    }

    @Override
    public CompletableFuture<Void> touchAsync(WebSession session) {
        Arguments.require(session instanceof Document, "pass a web session that the store has returned");
        Arguments.require(((Document) session).namespace.isSameAs(namespace), "the web session belongs to another namespace");
        return core.loop.submit(() -> renew(session));
    }

    private CompletableFuture<Void> renew(WebSession session) {
        return leases.touch(session.leaseId(), session.content().idle().toMillis());
    }

    @Override
    public CompletableFuture<WebSession> changeAsync(WebSessionId id, UnaryOperator<WebContent> change) {
        Arguments.present("ID", id);
        Arguments.present("function", change);
        UnaryOperator<Document> edit = old -> old.changed(id, Arguments.present("result of the function", change.apply(old.content())));
        return core.loop.submit(() -> enqueue(id, edit));
    }

    @Override
    public CompletableFuture<WebSession> rotateAsync(WebSessionId id, WebToken token) {
        WebSessionId newId = Arguments.present("token", token).id();
        Arguments.present("ID", id);
        return core.loop.submit(() -> SingleUseToken.spend(token, () -> enqueue(id, old -> old.changed(newId, old.content()))));
    }

    private CompletableFuture<WebSession> enqueue(WebSessionId id, UnaryOperator<Document> edit) {
        Change change = new Change(edit, new SessionWriter(core, leases, lifetimeMillis));
        queues.computeIfAbsent(namespace.key(id), key -> {
            ChangeQueue queue = new ChangeQueue(core, namespace, id);
            Futures.always(queue.drained, () -> queues.remove(key, queue));
            return queue;
        }).add(change);
        return change.result;
    }

    @Override
    public CompletableFuture<WebSession> signInAsync(@Nullable WebSessionId previous, WebToken token, WebContent content) {
        Arguments.require(!Arguments.present("content", content).user().isEmpty(), "the content has no user; use WebContent.of(user)");
        if (previous == null) {
            return createAsync(token, content);
        }
        ByteString oldKey = namespace.key(previous);
        WebSessionId id = Arguments.present("token", token).id();
        return core.loop.submit(() -> SingleUseToken.spend(token, () -> read(oldKey)
                .thenCompose(old -> store(Document.draft(namespace, id, old == null ? content : inherit(old.content(), content))))
                .thenCompose(session -> new Ending(core, namespace, KeyRange.of(oldKey)).run().thenApply(count -> session))));
    }

    private static WebContent inherit(WebContent old, WebContent content) {
        if (!old.user().isEmpty() && !old.user().equals(content.user())) {
            return content;
        }
        Map<String, @Nullable Object> data = new LinkedHashMap<>(old.data());
        data.putAll(content.data());
        return content.withData(data);
    }

    @Override
    public CompletableFuture<List<WebSession>> ofUserAsync(String user) {
        ByteString prefix = namespace.userIndex(user);
        return core.loop.submit(() -> core.store.load(KeyRange.prefix(prefix).range()).thenCompose(index -> {
            List<WebSession> sessions = new ArrayList<>();
            CompletableFuture<Void> reads = Futures.done();
            for (int from = 0; from < index.getKvsCount(); from += READS_PER_TXN) {
                List<KeyValue> entries = index.getKvsList().subList(from, Math.min(from + READS_PER_TXN, index.getKvsCount()));
                reads = reads.thenCompose(done -> readIndexed(prefix, entries)).thenAccept(sessions::addAll);
            }
            // A session may have got another user since the index was read.
            return reads.thenApply(done -> sessions.stream().filter(one -> one.content().user().equals(user)).collect(Collectors.toList()));
        }));
    }

    private CompletableFuture<List<Document>> readIndexed(ByteString prefix, List<KeyValue> entries) {
        TxnRequest.Builder reads = TxnRequest.newBuilder();
        for (KeyValue entry : entries) {
            WebSessionId id = WebSessionId.tryParse(entry.getKey().substring(prefix.size()).toStringUtf8());
            if (id != null) {
                reads.addSuccess(Ops.read(namespace.key(id)));
            }
        }
        return core.store.commit(reads.build()).thenApply(found -> found.getResponsesList().stream()
                .flatMap(read -> read.getResponseRange().getKvsList().stream())
                .map(stored -> Document.parse(namespace, stored)).collect(Collectors.toList()));
    }

    @Override
    public CompletableFuture<Boolean> endAsync(WebSessionId id) {
        Ending ending = new Ending(core, namespace, KeyRange.of(namespace.key(id)));
        return core.loop.submit(() -> ending.run().thenApply(count -> count > 0));
    }

    @Override
    public CompletableFuture<Integer> endAllAsync(String user) {
        Arguments.require(!Arguments.present("user", user).isEmpty(), "the user must not be empty");
        return core.loop.submit(new Ending(core, namespace, KeyRange.prefix(namespace.userIndex(user)))::run);
    }

    /** Ends all sessions that have one of the {@link Aliases}, and returns their number. */
    public CompletableFuture<Integer> endByAliasAsync(String alias) {
        return core.loop.submit(new Ending(core, namespace, KeyRange.prefix(namespace.aliasIndex(alias)))::run);
    }

    /** Returns true to only one of the programs that want to clean up after an ended session. */
    public CompletableFuture<Boolean> claimCleanupAsync(WebSessionId id) {
        return core.loop.submit(() -> leases.grant(CLEANUP_CLAIM_TTL.toMillis(), 0, Collections.emptyMap())
                .thenCompose(lease -> claim(namespace.cleanupKey(id), lease.getId())));
    }

    private CompletableFuture<Boolean> claim(ByteString key, long lease) {
        TxnRequest.Builder txn = TxnRequest.newBuilder().addCompare(Ops.modifiedAt(key, 0));
        return core.store.commit(txn.addSuccess(Ops.put(key, ByteString.EMPTY, lease)).build()).thenApply(response -> {
            if (!response.getSucceeded()) {
                core.revoker.release(lease, "", "");
            }
            return response.getSucceeded();
        });
    }

    /** Reports what happens to the sessions of the namespace from now on, whichever program causes it. */
    public CompletableFuture<Watch> watchAsync(SessionListener listener) {
        return core.loop.submit(cancelled -> SessionFeed.start(core, namespace, listener), Watch::close);
    }
}
