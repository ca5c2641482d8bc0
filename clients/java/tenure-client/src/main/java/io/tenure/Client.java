package io.tenure;

import com.google.protobuf.ByteString;
import io.tenure.cache.Cache;
import io.tenure.cache.CacheOptions;
import io.tenure.cache.Codec;
import io.tenure.cache.ExpiringMap;
import io.tenure.config.ConfigSet;
import io.tenure.etcd.TxnRequest;
import io.tenure.internal.cache.CacheCalls;
import io.tenure.internal.config.NamedSet;
import io.tenure.internal.keys.KeyFeed;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.KeyView;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.keys.TxnBuilder;
import io.tenure.internal.keys.Watches;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.GrantSpec;
import io.tenure.internal.leases.WitnessRequest;
import io.tenure.internal.leases.HeldLease;
import io.tenure.internal.leases.LeaseCalls;
import io.tenure.internal.leases.LeaseFeed;
import io.tenure.internal.leases.LeaseView;
import io.tenure.internal.locks.LeaseHandle;
import io.tenure.internal.locks.NamedElection;
import io.tenure.internal.locks.NamedLock;
import io.tenure.internal.locks.Sessions;
import io.tenure.internal.pools.NamedPool;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Futures;
import io.tenure.internal.runtime.Loop;
import io.tenure.internal.runtime.StopsWork;
import io.tenure.internal.services.Catalog;
import io.tenure.internal.web.WebStores;
import io.tenure.services.Services;
import io.tenure.v1.KeepAliveRequest;
import io.tenure.v1.ListRequest;
import io.tenure.v1.NewLease;
import io.tenure.v1.RevokeRequest;
import io.tenure.v1.State;
import io.tenure.web.WebSessions;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/** Checks the arguments of {@link Tenure}, and passes its calls to the client's event loop. */
final class Client implements Tenure, StopsWork {
    private final Core core;
    private final Loop loop;
    private final long closeTimeout;
    private final GrantSpec session;
    private final Sessions sessions;
    private final boolean releasesOnExit;
    /** A watch of the program can lag behind, and would then stop the progress of those for locks. */
    private final Watches watches;
    private final CacheCalls caches;
    private final WebStores webStores;

    Client(Core core, GrantSpec session, long closeTimeout, boolean releasesOnExit) {
        this.releasesOnExit = releasesOnExit;
        this.core = core;
        this.closeTimeout = closeTimeout;
        loop = core.loop;
        this.session = withWitness(session);
        sessions = new Sessions(core, this.session);
        watches = new Watches(core.cluster);
        caches = new CacheCalls(core, watches);
        webStores = new WebStores(core);
    }

    @Override
    public DistributedLock lock(String name) {
        return new NamedLock(sessions, name);
    }

    @Override
    public Election election(String name) {
        return new NamedElection(sessions, name);
    }

    @Override
    public Pool pool(String name) {
        return new NamedPool(core, session, closeTimeout, name);
    }

    @Override
    public CompletableFuture<Lease> grantAsync(LeaseSpec spec) {
        GrantSpec grantSpec = heldGrantSpec(spec);
        return submitGrant(cancelled -> core.grants.grant(grantSpec).thenApply(this::handle));
    }

    @Override
    public CompletableFuture<Lease> grantWhenFreeAsync(LeaseSpec spec, Duration timeout) {
        Arguments.require(!grantSpec(spec).request.getResource().isEmpty(), "the lease has no resource to wait for; use grant");
        long nanos = Arguments.nanos("timeout", timeout);
        GrantSpec grantSpec = withWitness(grantSpec(nanos == 0 ? spec : spec.queued()));
        return submitGrant(cancelled -> LeaseHandle.grantWhenFree(sessions, grantSpec, nanos, cancelled));
    }

    private CompletableFuture<Lease> submitGrant(Function<CompletableFuture<Void>, CompletableFuture<Lease>> grant) {
        Thread caller = Thread.currentThread();
        return loop.submit(
                cancelled -> grant.apply(cancelled).thenApply(lease -> handTo(caller, Collections.singletonList(lease)).get(0)),
                Client::discard);
    }

    @Override
    public CompletableFuture<List<Lease>> grantAllAsync(List<LeaseSpec> specs) {
        checkBatch(Arguments.present("list", specs).size());
        List<GrantSpec> grantSpecs = specs.stream().map(this::heldGrantSpec).collect(Collectors.toList());
        Thread caller = Thread.currentThread();
        return loop.submit(
                cancelled -> core.grants.grant(grantSpecs)
                        .thenApply(all -> handTo(caller, all.stream().map(this::handle).collect(Collectors.toList()))),
                leases -> leases.forEach(Client::discard));
    }

    @Override
    public CompletableFuture<LeaseInfo> grantDetachedAsync(LeaseSpec spec) {
        GrantSpec grantSpec = grantSpec(spec);
        Arguments.require(!grantSpec.adapts(), "a detached lease cannot adapt its TTL");
        boolean lacksSecret = grantSpec.request.getHolderOnly() && grantSpec.request.getSecret().isEmpty();
        Arguments.require(!lacksSecret, "nobody could renew this lease; pass a secret to holderOnly");
        return loop.submit(cancelled -> {
            NewLease.Builder request = core.grants.withDefaults(grantSpec.request);
            return core.calls.grantDetached(request).whenComplete((answer, error) -> {
                // The caller does not learn the ID, so nobody would free the resource.
                if (error != null && Futures.unwrap(error) instanceof UnknownOutcomeException && request.getOnlyIfFree()) {
                    core.revoker.release(request.getId(), request.getSecret(), "the grant got no answer");
                }
            }).thenApply(answer -> new LeaseView(answer.response.getResults(0).getLease()));
        }, unseen -> core.revoker.release(unseen.id(), grantSpec.request.getSecret(), "the grant was cancelled"));
    }

    private static GrantSpec grantSpec(LeaseSpec spec) {
        return Arguments.present("description of the lease", spec).grantSpec;
    }

    private GrantSpec heldGrantSpec(LeaseSpec spec) {
        NewLease request = grantSpec(spec).request;
        Arguments.require(request.getResource().isEmpty() || request.getOnlyIfFree(), "to wait for a resource, use grantWhenFree");
        return withWitness(grantSpec(spec));
    }

    private GrantSpec withWitness(GrantSpec held) {
        return releasesOnExit ? held.witnessed(WitnessRequest.forLocks()) : held;
    }

    private static void checkBatch(int size) {
        Arguments.require(size <= LeaseCalls.BATCH_MAX, "a batch has at most " + LeaseCalls.BATCH_MAX + " leases, not " + size);
    }

    private Lease handle(HeldLease lease) {
        return new LeaseHandle(sessions, lease);
    }

    private static List<Lease> handTo(Thread caller, List<Lease> leases) {
        try {
            leases.forEach(lease -> ((LeaseHandle) lease).handTo(caller));
            return leases;
        } catch (ClosedException e) {
            leases.forEach(Client::discard);
            throw e;
        }
    }

    private static void discard(Lease lease) {
        lease.revokeAsync("the grant was cancelled");
    }

    @Override
    public CompletableFuture<Boolean> renewAsync(long leaseId, Duration ttl) {
        KeepAliveRequest request = KeepAliveRequest.newBuilder().addIds(leaseId).setTtlMs(Arguments.ttlMillis(ttl)).build();
        return loop.submit(() -> core.calls.renew(request, ttl.toNanos()).thenApply(answer -> {
            if (answer.response.getRefusedCount() > 0) {
                throw LeaseCalls.renewalRefused();
            }
            return answer.response.getExceptionsList().stream().noneMatch(lease -> lease.getState() == State.STATE_UNSPECIFIED);
        }));
    }

    @Override
    public CompletableFuture<Void> releaseAsync(long leaseId) {
        return loop.submit(() -> core.grants.release(leaseId, "", ""));
    }

    @Override
    public CompletableFuture<Void> revokeAsync(String reason, long... leaseIds) {
        checkBatch(Arguments.present("IDs", leaseIds).length);
        long[] ids = leaseIds.clone();
        RevokeRequest.Builder others = RevokeRequest.newBuilder().setReason(Arguments.shortText("reason", reason));
        return loop.submit(() -> {
            List<CompletableFuture<?>> revocations = new ArrayList<>();
            for (long id : ids) {
                HeldLease own = core.grants.find(id);
                if (own == null) {
                    others.addIds(id);
                } else {
                    revocations.add(core.grants.release(own, reason));
                }
            }
            if (others.getIdsCount() > 0) {
                revocations.add(core.calls.revoke(others.build()));
            }
            return Futures.all(revocations);
        });
    }

    @Override
    public CompletableFuture<List<LeaseInfo>> leasesAsync(LeaseFilter filter) {
        ListRequest request = Arguments.present("filter", filter).request;
        return loop.submit(() -> core.calls.list(request)
                .thenApply(found -> found.getLeasesList().stream().map(LeaseView::new).collect(Collectors.toList())));
    }

    @Override
    public CompletableFuture<Watch> watchLeasesAsync(String keyPrefix, LeaseListener listener) {
        ByteString prefix = Arguments.text("prefix", keyPrefix);
        Arguments.present("listener", listener);
        return loop.submit(cancelled -> LeaseFeed.start(core.cluster, prefix, listener), Watch::close);
    }

    @Override
    public CompletableFuture<@Nullable KeyValue> getAsync(String key) {
        ByteString bytes = Arguments.key(key);
        return loop.submit(() -> core.store.get(bytes).thenApply(kv -> kv == null ? null : new KeyView(kv)));
    }

    @Override
    public CompletableFuture<List<KeyValue>> listAsync(String prefix) {
        KeyRange keyRange = KeyRange.prefix(Arguments.text("prefix", prefix));
        return loop.submit(() -> core.store.load(keyRange.range()).thenApply(found -> KeyView.listOf(found.getKvsList())));
    }

    @Override
    public CompletableFuture<Long> putAsync(String key, byte[] value) {
        TxnRequest put = Ops.all(Ops.put(Arguments.key(key), Arguments.value(value), 0));
        return loop.submit(() -> core.store.commit(put).thenApply(response -> response.getHeader().getRevision()));
    }

    @Override
    public CompletableFuture<Long> putAsync(String key, byte[] value, Duration ttl) {
        NewLease request = LeaseSpec.ttl(ttl).key(key, value).grantSpec.request;
        return loop.submit(() -> core.calls.grantDetached(core.grants.withDefaults(request))
                .thenApply(answer -> answer.response.getHeader().getRevision()));
    }

    @Override
    public CompletableFuture<Boolean> deleteAsync(String key) {
        TxnRequest delete = Ops.all(Ops.delete(KeyRange.of(Arguments.key(key))));
        return loop.submit(() -> core.store.commit(delete)
                .thenApply(done -> done.getResponses(0).getResponseDeleteRange().getDeleted() > 0));
    }

    @Override
    public Txn txn() {
        return new TxnBuilder(loop, core.store::commit);
    }

    @Override
    public CompletableFuture<Watch> watchAsync(String prefix, long afterRevision, Consumer<? super KeyEvent> listener) {
        KeyRange keyRange = KeyRange.prefix(Arguments.text("prefix", prefix));
        Arguments.require(afterRevision >= 0, "the revision must not be negative, but is " + afterRevision);
        Arguments.present("listener", listener);
        return loop.submit(cancelled -> core.store.revision(keyRange).thenApply(now -> {
            Arguments.require(afterRevision <= now.getRevision(), "the cluster has not reached revision " + afterRevision + " yet");
            long revision = afterRevision == 0 ? now.getRevision() : afterRevision;
            return KeyFeed.start(loop, watches, keyRange, now.getClusterId(), revision, null, listener);
        }), Watch::close);
    }

    @Override
    public WebSessions webSessions(String namespace) {
        return webStores.in(namespace);
    }

    @Override
    public WebSessions webSessions(String namespace, Duration lifetime) {
        return webStores.in(namespace).withLifetime(lifetime);
    }

    @Override
    public CompletableFuture<Cache> cacheAsync(String prefix, CacheOptions options) {
        return caches.cacheAsync(prefix, options);
    }

    @Override
    public CompletableFuture<Void> allowCachesAsync(String prefix) {
        return caches.allowCachesAsync(prefix);
    }

    @Override
    public CompletableFuture<Void> disallowCachesAsync(String prefix) {
        return caches.disallowCachesAsync(prefix);
    }

    @Override
    public <V> ExpiringMap<V> map(String prefix, Codec<V> codec) {
        return caches.map(prefix, codec);
    }

    @Override
    public Services services() {
        return new Catalog(core);
    }

    @Override
    public ConfigSet config(String name) {
        return new NamedSet(core, name);
    }

    @Override
    public CompletableFuture<String> pingAsync() {
        return loop.submit(core.cluster::ping);
    }

    @Override
    public long metric(Metric metric) {
        return loop.count(Arguments.present("metric", metric), 0);
    }

    @Override
    public void stopWork() {
        core.work.stopEarly(closeTimeout);
    }

    @Override
    public void close() {
        core.work.stop(closeTimeout);
        core.cluster.close();
    }
}
