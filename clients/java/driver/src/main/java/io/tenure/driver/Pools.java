package io.tenure.driver;

import static java.util.Objects.requireNonNull;

import com.google.gson.JsonArray;
import io.tenure.Pool;
import io.tenure.PoolMap;
import io.tenure.Slot;
import io.tenure.SlotHolder;
import io.tenure.Tenure;
import io.tenure.TenureException;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.LockSupport;

/** The commands for pools. */
final class Pools {
    private final Tenure tenure;
    private final Map<Integer, Slot> newestSlots = new ConcurrentHashMap<>();
    private final Map<String, PoolMap> maps = new HashMap<>();
    private final CompletableFuture<Boolean> finished = new CompletableFuture<>();

    Pools(Tenure tenure) {
        this.tenure = tenure;
    }

    void work(Command command) {
        try {
            describeWorker(command).work(slot -> hold(slot, command.isSet("hangs")));
        } catch (TenureException | InterruptedException e) {
            new Event("pool_failed").with("message", e.toString()).print();
        }
    }

    private Pool describeWorker(Command command) {
        Pool pool = tenure.pool(command.text("pool")).ttl(command.millis("ttl_ms"));
        if (command.has("slots")) {
            pool = pool.slots(command.count("slots"));
        }
        if (command.has("name")) {
            pool = pool.name(command.name());
        }
        if (command.has("address")) {
            pool = pool.address(command.text("address"));
        }
        return command.isSet("one") ? pool.one() : pool;
    }

    private void hold(Slot slot, boolean hangs) {
        newestSlots.put(slot.number(), slot);
        report("slot_started", slot);
        while (!Thread.interrupted()) {
            LockSupport.park();
        }
        report("slot_stopping", slot);
        if (hangs) {
            finished.join();
        }
        report("slot_ended", slot);
    }

    private static void report(String kind, Slot slot) {
        new Event(kind).with("slot", slot.number()).with("token", slot.token()).with("at_ns", BootClock.nanos()).print();
    }

    void finish() {
        finished.complete(true);
    }

    Slot slot(Command command) {
        return requireNonNull(newestSlots.get(command.count("slot")), "this driver has not had the slot");
    }

    JsonArray addresses(String pool) {
        JsonArray addresses = new JsonArray();
        for (SlotHolder holder : maps.computeIfAbsent(pool, _ -> tenure.pool(pool).follow()).holders()) {
            addresses.add(holder == null ? null : holder.address());
        }
        return addresses;
    }
}
