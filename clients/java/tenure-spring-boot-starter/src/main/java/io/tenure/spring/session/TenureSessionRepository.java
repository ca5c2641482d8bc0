package io.tenure.spring.session;

import io.tenure.LeaseFilter;
import io.tenure.LeaseInfo;
import io.tenure.Tenure;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Blocking;
import io.tenure.internal.web.WebStore;
import io.tenure.web.WebSession;
import io.tenure.web.WebSessionId;
import io.tenure.web.WebSessions;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.jspecify.annotations.Nullable;
import org.springframework.session.FindByIndexNameSessionRepository;

/**
 * Stores the sessions of Spring Session.
 *
 * <p>IDs are not secret, so never authenticate a visitor with {@link #findById}. The filter accepts only tokens.
 */
public class TenureSessionRepository implements FindByIndexNameSessionRepository<TenureSession> {
    /** The server's limit for the IDs in one request. */
    private static final int LEASES_PER_REQUEST = 10_000;

    private final Tenure tenure;
    private final WebSessions store;
    private final String namespace;
    private final AttributeCodec codec;
    private final Duration idle;
    private volatile CompletableFuture<?> ready = CompletableFuture.completedFuture(true);

    TenureSessionRepository(Tenure tenure, WebSessions store, String namespace, AttributeCodec codec, Duration idle) {
        this.tenure = tenure;
        this.store = store;
        this.namespace = namespace;
        this.codec = codec;
        this.idle = idle;
    }

    @Override
    public TenureSession createSession() {
        ready.join();
        return new TenureSession(store, namespace, codec, idle);
    }

    /**
     * Writes the attributes that were set, removed or changed in place.
     *
     * @throws io.tenure.web.WebSessionEndedException if there are changes, and the session has ended
     */
    @Override
    public void save(TenureSession session) {
        boolean isOwn = Arguments.present("session", session).namespace.equals(namespace);
        Arguments.require(isOwn, "the web session belongs to another namespace");
        session.save();
    }

    @Override
    public @Nullable TenureSession findById(String id) {
        ready.join();
        WebSessionId parsed = WebSessionId.tryParse(id);
        WebSession found = parsed == null ? null : Blocking.join(internalStore().getIfIntactAsync(parsed));
        return found == null ? null : adapt(found);
    }

    @Override
    public void deleteById(String id) {
        ready.join();
        WebSessionId parsed = WebSessionId.tryParse(id);
        if (parsed != null) {
            store.end(parsed);
        }
    }

    /** The only index is that by the name of the principal. The times of the last access can be off by a minute. */
    @Override
    public Map<String, TenureSession> findByIndexNameAndIndexValue(String indexName, String indexValue) {
        Map<String, TenureSession> sessions = new LinkedHashMap<>();
        if (PRINCIPAL_NAME_INDEX_NAME.equals(indexName)) {
            List<WebSession> found = store.ofUser(indexValue);
            Map<Long, Instant> renewals = lastRenewals(found);
            for (WebSession stored : found) {
                TenureSession session = adapt(stored);
                session.noteRenewal(renewals.getOrDefault(stored.leaseId(), Instant.MIN));
                sessions.put(session.getId(), session);
            }
        }
        return sessions;
    }

    /** Makes requests wait for a future, which must succeed within a limited time. */
    void delayUntil(CompletableFuture<?> condition) {
        ready = condition;
    }

    TenureSession adapt(WebSession stored) {
        return new TenureSession(store, namespace, codec, stored);
    }

    /** Returns the store with the calls that are not in the client's public API. */
    WebStore internalStore() {
        return (WebStore) store;
    }

    /** If a user has too many sessions, Spring Security ends the one that was unused for the longest time. */
    private Map<Long, Instant> lastRenewals(List<WebSession> sessions) {
        Map<Long, Instant> renewals = new HashMap<>();
        long[] ids = sessions.stream().mapToLong(WebSession::leaseId).toArray();
        for (int from = 0; from < ids.length; from += LEASES_PER_REQUEST) {
            long[] batch = Arrays.copyOfRange(ids, from, Math.min(from + LEASES_PER_REQUEST, ids.length));
            Instant now = Instant.now();
            for (LeaseInfo lease : tenure.leases(LeaseFilter.live().ids(batch))) {
                renewals.put(lease.id(), now.minus(lease.ttl()).plus(lease.remaining()));
            }
        }
        return renewals;
    }
}
