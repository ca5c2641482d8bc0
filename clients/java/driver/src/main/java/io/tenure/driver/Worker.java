package io.tenure.driver;

import io.tenure.HeldLock;
import io.tenure.KeyValue;
import io.tenure.Lease;
import io.tenure.LeaseLostException;
import io.tenure.LeaseSpec;
import io.tenure.Tenure;
import io.tenure.TenureException;
import io.tenure.UnavailableException;
import org.jspecify.annotations.Nullable;

/** Increments a counter under a lock forever, and reports when it believes that it holds the lock. */
final class Worker implements Runnable {
    private final Tenure tenure;
    private final String name;
    private final String key;
    private final LeaseSpec spec;
    private @Nullable Lease session;

    Worker(Tenure tenure, Command command) {
        this.tenure = tenure;
        name = command.name();
        key = command.text("key");
        spec = LeaseSpec.ttl(command.millis("ttl_ms")).holder(command.text("holder"));
    }

    @Override
    public void run() {
        try {
            while (true) {
                takeTurn();
            }
        } catch (InterruptedException _) {
            Thread.currentThread().interrupt();
        }
    }

    private void takeTurn() throws InterruptedException {
        try (HeldLock held = session().lock(name).acquire()) {
            try {
                increment(held);
            } finally {
                event("released", held).with("at_ns", BootClock.nanos()).print();
            }
        } catch (TenureException _) {
            Thread.sleep(50);
        }
    }

    private Lease session() {
        if (session == null || !session.isHeld()) {
            session = tenure.grant(spec);
        }
        return session;
    }

    private void increment(HeldLock held) throws InterruptedException {
        long from = BootClock.nanos();
        for (int i = 0; i < 3; i++) {
            long now = BootClock.nanos();
            long left = held.remaining().toNanos();
            if (left == 0) {
                return;
            }
            event("held", held).with("from_ns", from).with("at_ns", now).with("until_ns", now + left).print();
            KeyValue found = tenure.get(key);
            long value = found == null ? 1 : Long.parseLong(found.text()) + 1;
            Thread.sleep(10);
            event("increment", held).with("value", value).with("outcome", write(held, value)).print();
        }
    }

    private String write(HeldLock held, long value) {
        try {
            held.txn().put(key, Long.toString(value)).commit();
            return "applied";
        } catch (LeaseLostException | UnavailableException e) {
            return "refused";
        } catch (TenureException _) {
            return "unknown";
        }
    }

    private static Event event(String kind, HeldLock held) {
        return new Event(kind).with("token", held.token());
    }
}
