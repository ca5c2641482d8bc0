package io.tenure.internal.locks;

import com.google.protobuf.ByteString;
import io.tenure.CompactedException;
import io.tenure.Leader;
import io.tenure.Subscription;
import io.tenure.TenureException;
import io.tenure.UnavailableException;
import io.tenure.etcd.Event;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.RangeResponse;
import io.tenure.internal.keys.Watches;
import io.tenure.internal.leases.Core;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Feed;
import io.tenure.internal.runtime.Futures;
import java.util.Collection;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/** Follows the queue of an election, and tells a listener of the program who leads. It skips leaders whose history was compacted. */
final class LeaderFeed implements Watches.Listener {
    final Feed feed;

    private final Core core;
    private final ByteString name;
    private final Consumer<@Nullable Leader> listener;
    /** In the order of the queue. */
    private final Map<ByteString, KeyValue> claims = new LinkedHashMap<>();
    private long clusterId;
    private long reached;
    private @Nullable Subscription watch;
    private @Nullable Leader reported;

    LeaderFeed(Core core, ByteString name, RangeResponse queue, Consumer<@Nullable Leader> listener) {
        this.core = core;
        this.name = name;
        this.listener = listener;
        replace(queue);
        feed = new Feed(core.loop, "the observer of " + Arguments.quote(name), self -> {
            watch();
            return this::stop;
        });
        report(leader());
    }

    static CompletableFuture<RangeResponse> load(Core core, ByteString name) {
        return core.store.load(Queues.keyRange(name).range());
    }

    static @Nullable Leader leaderIn(ByteString name, RangeResponse queue) {
        return first(Queues.claimsIn(name, queue));
    }

    private static @Nullable Leader first(Collection<KeyValue> claims) {
        return claims.stream().findFirst()
                .map(kv -> new Leader(kv.getValue().toStringUtf8(), kv.getCreateRevision(), kv.getLease())).orElse(null);
    }

    private @Nullable Leader leader() {
        return first(claims.values());
    }

    private void replace(RangeResponse queue) {
        claims.clear();
        Queues.claimsIn(name, queue).forEach(kv -> claims.put(kv.getKey(), kv));
        clusterId = queue.getHeader().getClusterId();
        reached = queue.getHeader().getRevision();
    }

    private void watch() {
        stop();
        watch = core.watches.add(Queues.keyRange(name), clusterId, reached, this);
    }

    private void stop() {
        if (watch != null) {
            watch.close();
            watch = null;
        }
    }

    /** A server that has restarted without its data can have other claims at the same revision. */
    @Override
    public void created() {
        Subscription checked = watch;
        Set<KeyValue> known = new HashSet<>(claims.values());
        core.store.read(Queues.keyRange(name).range().setRevision(reached)).whenComplete((queue, error) -> {
            if (Objects.equals(watch, checked) && (error != null || !known.equals(new HashSet<>(Queues.claimsIn(name, queue))))) {
                reload();
            }
        });
    }

    @Override
    public void changed(List<Event> events, long revision) {
        for (Event event : events) {
            if (event.getKv().getModRevision() != reached) {
                reportChange();
                reached = event.getKv().getModRevision();
            }
            if (event.getType() == Event.EventType.PUT && Queues.isClaim(name, event.getKv())) {
                claims.put(event.getKv().getKey(), event.getKv());
            } else {
                claims.remove(event.getKv().getKey());
            }
        }
        reached = revision;
        reportChange();
    }

    private void reportChange() {
        if (!Objects.equals(leader(), reported)) {
            report(leader());
        }
    }

    private void report(@Nullable Leader leader) {
        reported = leader;
        feed.add(leader == null ? 0 : leader.value().length(), () -> listener.accept(leader));
    }

    @Override
    public void failed(TenureException error) {
        if (error instanceof CompactedException) {
            reload();
        } else {
            feed.fail(error);
        }
    }

    private void reload() {
        Subscription outdated = watch;
        if (outdated == null) {
            return;
        }
        outdated.close();
        Futures.when(core.loop.retry(() -> load(core, name), e -> e instanceof UnavailableException && watch != null), queue -> {
            if (outdated.equals(watch)) {
                replace(queue);
                watch();
                reportChange();
            }
        }, feed::fail);
    }
}
