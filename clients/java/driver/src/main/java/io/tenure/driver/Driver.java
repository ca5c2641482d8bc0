package io.tenure.driver;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;

import io.tenure.DistributedLock;
import io.tenure.HeldLock;
import io.tenure.KeyValue;
import io.tenure.Leadership;
import io.tenure.Lease;
import io.tenure.LeaseInfo;
import io.tenure.LeaseSpec;
import io.tenure.Loss;
import io.tenure.Tenure;
import io.tenure.TenureException;
import io.tenure.Watch;
import io.tenure.cache.Cache;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collections;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/** Turns commands into calls of the library's public API. */
final class Driver {
    private final Tenure tenure;
    private final Recipes recipes;
    private final Pools pools;
    private final Map<Long, Lease> leases = new HashMap<>();
    private final Map<String, Deque<HeldLock>> stacks = new ConcurrentHashMap<>();
    private volatile @Nullable Lease session;
    private @Nullable Cache cache;

    Driver(Tenure tenure) {
        this.tenure = tenure;
        recipes = new Recipes(tenure);
        pools = new Pools(tenure);
    }

    Event answer(Command command) {
        try {
            return run(command);
        } catch (TenureException | InterruptedException e) {
            return Event.error(e);
        }
    }

    Event run(Command command) throws InterruptedException {
        Event reply = new Event("ok");
        switch (command.text("op")) {
            case "session" -> reply.with("id", use(open(command)));
            case "recover" -> reply.with("id", use(session().recover()));
            case "close" -> session().close();
            case "lock" -> reply.with("token", lock(command));
            case "enqueue" -> new Thread(() -> reportLock(command)).start();
            case "readers" -> lockReaders(command);
            case "resize" -> tenure.lock(command.name()).resize(command.count("permits"));
            case "reenter" -> reply.with("token", push(top(command).reenter()));
            case "unlock", "resign" -> stack(command.name()).pop().close();
            case "held" -> reply.with("held", top(command).isHeld());
            case "put" -> top(command).txn().put(command.text("key"), command.text("value")).commit();
            case "campaign" -> reply.with("token", push(session().election(command.name()).campaign(command.text("value"))));
            case "choose" -> ((Leadership) top(command)).chooseNext(command.text("value"));
            case "lead" -> new Thread(new LeaderLoop(tenure, command)).start();
            case "observe" -> observe(command.name());
            case "grant" -> reply.with("ids", grant(command));
            case "revoke" -> lease(command.id("id")).revoke("");
            case "burst" -> burst(command.text("key"), command.count("count"));
            case "watch" -> watch(command.text("prefix"));
            case "cache" -> cache = openCache(command);
            case "cached" -> reply.with("value", textOf(cache().get(command.text("key"))));
            case "fill" -> reply.with("value", fill(command));
            case "get" -> reply.with("value", textOf(tenure.get(command.text("key"))));
            case "set" -> tenure.put(command.text("key"), command.text("value"));
            case "set_expiring" -> tenure.put(command.text("key"), command.text("value"), command.millis("ttl_ms"));
            case "work" -> new Thread(new Worker(tenure, command)).start();
            case "pool_work" -> new Thread(() -> pools.work(command)).start();
            case "slot_finish" -> pools.finish();
            case "slot_put" -> pools.slot(command).txn().put(command.text("key"), command.text("value")).commit();
            case "pool_set" -> tenure.pool(command.text("pool")).resize(command.count("slots"));
            case "pool_holders" -> reply.withJson("addresses", pools.addresses(command.text("pool")));
            case "shutdown" -> tenure.close();
            default -> recipes.run(command, reply);
        }
        return reply;
    }

    private Lease open(Command command) {
        LeaseSpec spec = LeaseSpec.ttl(command.millis("ttl_ms")).holder(command.text("holder"));
        return tenure.grant(command.has("grace_ms") ? spec.grace(command.millis("grace_ms")) : spec);
    }

    private long use(Lease lease) {
        session = lease;
        leases.put(lease.id(), lease);
        lease.onAtRisk(() -> new Event("risk").print());
        lease.onLost(loss -> explain(lease, loss).print());
        return lease.id();
    }

    private static Event explain(Lease lease, Loss loss) {
        if (loss.kind() == Loss.Kind.DEADLINE_PASSED) {
            return lost("deadline", "");
        }
        LeaseInfo.End end = lease.endAsync().exceptionally(_ -> null).join();
        if (end == null) {
            return lost("unknown", "");
        }
        return switch (end.cause()) {
            case REVOKED_BY_CLIENT -> lost("revoked", end.reason());
            case NOT_RENEWED -> lost("expired", "");
            case PARENT_ENDED -> lost("parent", "");
            case LIFETIME_OVER -> lost("lifetime", "");
            default -> lost("unknown", "");
        };
    }

    private static Event lost(String cause, String reason) {
        return new Event("lost").with("cause", cause).with("reason", reason);
    }

    private long lock(Command command) throws InterruptedException {
        DistributedLock lock = session().lock(command.name());
        if (command.isSet("shared")) {
            lock = lock.shared();
        }
        if (command.has("permits")) {
            lock = lock.permits(command.count("permits"));
        }
        if (command.isSet("ephemeral")) {
            lock = lock.ephemeral();
        }
        HeldLock held = command.has("timeout_ms") ? lock.acquire(command.millis("timeout_ms")) : lock.acquire();
        held.onLost(_ -> new Event("lock_lost").with("name", held.name()).with("at_ns", BootClock.nanos()).print());
        return push(held);
    }

    private void lockReaders(Command command) {
        DistributedLock lock = session().lock(command.name()).shared();
        try {
            Stream.generate(lock::acquireAsync).limit(command.count("count")).toList().forEach(call -> push(call.join()));
        } catch (CompletionException e) {
            throw e.getCause() instanceof TenureException cause ? cause : e;
        }
    }

    private void reportLock(Command command) {
        Event locked = new Event("locked").with("name", command.name());
        try {
            locked.with("token", lock(command)).print();
        } catch (TenureException | InterruptedException e) {
            locked.with("message", e.toString()).print();
        }
    }

    private void observe(String name) {
        tenure.election(name).observe(
                leader -> new Event("leader").with("name", name).with("value", leader == null ? null : leader.value()).print());
    }

    private List<Long> grant(Command command) {
        List<Lease> granted = tenure.grantAll(Collections.nCopies(command.count("count"), describeLease(command)));
        for (Lease lease : granted) {
            leases.put(lease.id(), lease);
            lease.onLost(_ -> new Event("lease_lost").with("id", lease.id()).print());
        }
        return granted.stream().map(Lease::id).toList();
    }

    private LeaseSpec describeLease(Command command) {
        Duration ttl = command.millis("ttl_ms");
        LeaseSpec spec;
        if (command.has("parent")) {
            spec = ttl.isZero() ? LeaseSpec.childOf(lease(command.id("parent"))) : LeaseSpec.ttl(ttl).parent(command.id("parent"));
        } else {
            spec = LeaseSpec.ttl(ttl);
        }
        return command.has("resource") ? spec.resource(command.text("resource")) : spec;
    }

    private void burst(String key, int count) {
        CompletableFuture<?>[] reads = new CompletableFuture<?>[count];
        Arrays.setAll(reads, _ -> tenure.getAsync(key));
        CompletableFuture.allOf(reads).exceptionally(_ -> null).join();
    }

    private void watch(String prefix) {
        Watch watch = tenure.watch(prefix, change -> new Event("change").with("key", change.key()).with("value", change.text()).print());
        watch.ended().exceptionally(error -> {
            new Event("change").with("message", error.toString()).print();
            return null;
        });
    }

    private Cache openCache(Command command) {
        String prefix = command.text("prefix");
        return command.isSet("strict") ? tenure.strictCache(prefix) : tenure.cache(prefix, command.millis("max_age_ms"));
    }

    private String fill(Command command) throws InterruptedException {
        byte[] value = command.text("value").getBytes(UTF_8);
        return new String(cache().getOrFill(command.text("key"), command.millis("ttl_ms"), () -> value), UTF_8);
    }

    private Cache cache() {
        return requireNonNull(cache, "no cache is open");
    }

    private static @Nullable String textOf(@Nullable KeyValue found) {
        return found == null ? null : found.text();
    }

    private Lease session() {
        return requireNonNull(session, "no session is open");
    }

    private Lease lease(long id) {
        return requireNonNull(leases.get(id), "this driver has not granted the lease");
    }

    private long push(HeldLock held) {
        stack(held.name()).push(held);
        return held.token();
    }

    private HeldLock top(Command command) {
        return stack(command.name()).getFirst();
    }

    private Deque<HeldLock> stack(String name) {
        return stacks.computeIfAbsent(name, _ -> new ConcurrentLinkedDeque<>());
    }
}
