package io.tenure;

import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.nextOf;
import static java.time.Duration.ofDays;
import static java.time.Duration.ofMillis;
import static java.time.Duration.ofSeconds;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.internal.runtime.StopsWork;
import io.tenure.support.Auth;
import io.tenure.support.Background;
import io.tenure.support.Logs;
import io.tenure.testing.TenureServer;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** What is special about workers in Java. The shared scenarios test how slots move. */
class PoolTest extends ServerFixture {
    private BlockingQueue<Slot> started;

    @BeforeEach
    void forgetSlots() {
        started = new LinkedBlockingQueue<>();
    }

    @Test
    void workThatThrowsIsLoggedAndKeepsItsSlot() throws Exception {
        AtomicBoolean hasFailed = new AtomicBoolean();
        try (Logs logs = Logs.capture()) {
            start(tenure.pool(name).slots(1), slot -> {
                if (!hasFailed.getAndSet(true)) {
                    started.add(slot);
                    throw new AssertionError("a bug");
                }
                idle(slot);
            });
            assertThat(nextOf(started).token()).isEqualTo(nextOf(started).token());
            logs.await("slot 0", name, "starts again", "a bug");
        }
    }

    @Test
    void anInterruptEndsTheWorkerAfterTheLastWriteOfItsWork() throws Exception {
        Background<Void> worker = start(tenure.pool(name).slots(1), slot -> {
            try {
                idle(slot);
            } finally {
                slot.txn().put(name, "stopping: " + slot.isStopping()).commit();
            }
        });
        Slot slot = nextOf(started);
        worker.thread.interrupt();

        assertThatThrownBy(worker::join).isInstanceOf(InterruptedException.class);
        assertThat(other.get(name).text()).isEqualTo("stopping: true");
        assertThat(ownLeases()).isEmpty();
        assertFails(LockLostException.class, "released", () -> slot.txn().put(name, "too late").commit());
    }

    @Test
    void springStopsAWorkerBeforeItClosesTheClient() throws Exception {
        Background<Void> worker = start(tenure.pool(name).slots(1), this::idle);
        Slot slot = nextOf(started);
        ((StopsWork) tenure).stopWork();

        assertThat(slot.isHeld()).isFalse();
        worker.join();
        assertThat(ownLeases()).isEmpty();
    }

    @Test
    void workThatOutlastsTheCloseTimeoutLosesItsSlotButKeepsItsClaim() throws Exception {
        Tenure closing = client(settings().closeTimeout(ofMillis(100)));
        Semaphore finish = new Semaphore(0);
        Background<Void> worker = start(closing.pool(name).slots(1), slot -> hang(slot, finish));
        Slot slot = nextOf(started);
        closing.close();

        assertThat(lossOf(slot).kind()).isEqualTo(Loss.Kind.CLIENT_CLOSED);
        assertThat(slotClaims()).hasSize(1);
        assertThat(worker.result).isNotDone();
        finish.release();
        worker.join();
    }

    @Test
    void theCloseTimeoutAlsoAppliesAfterAnInterrupt() throws Exception {
        Semaphore finish = new Semaphore(0);
        Background<Void> worker = start(client(settings().closeTimeout(ofMillis(100))).pool(name).slots(1), slot -> hang(slot, finish));
        Slot slot = nextOf(started);
        worker.thread.interrupt();

        assertThat(lossOf(slot).kind()).isEqualTo(Loss.Kind.HELD_TOO_LONG);
        assertThat(slotClaims()).hasSize(1);
        finish.release();
        assertThatThrownBy(worker::join).isInstanceOf(InterruptedException.class);
        assertThat(slotClaims()).isEmpty();
    }

    @Test
    void workThatClosesTheClientWaitsOnlyForTheOtherSlots() throws Exception {
        Tenure closing = client(settings().closeTimeout(LONG));
        start(closing.pool(name).slots(2), slot -> {
            if (slot.number() == 0) {
                idle(slot);
            }
            nextOf(started);
            closing.close();
        }).join();

        assertThat(slotClaims()).singleElement().extracting(KeyValue::key).asString().contains("/slots/1/");
    }

    @Test
    void newWorkOnASlotWaitsForTheLostWork() throws Exception {
        Semaphore finish = new Semaphore(0);
        start(tenure.pool(name).slots(1), slot -> hang(slot, finish));
        Slot first = nextOf(started);
        String assignment = "/pools/" + name + "/workers/" + Long.toHexString(ownLeases().get(0).id()) + "/0";
        other.txn().delete(assignment).deletePrefix("/pools/" + name + "/slots/").commit();
        assertThat(lossOf(first).kind()).isEqualTo(Loss.Kind.CLAIM_DELETED);
        eventually(() -> assertThat(slotClaims()).hasSize(1));

        // The worker learns of this slot after the new assignment.
        other.pool(name).resize(2);
        assertThat(nextOf(started).number()).isEqualTo(1);
        finish.release();
        eventually(() -> assertThat(started).anyMatch(slot -> slot.number() == 0 && slot.token() > first.token()));
        finish.release(Short.MAX_VALUE);
    }

    @Test
    void aListenerSeesTheNumberOfSlotsAndTheirHolders() throws Exception {
        Pool pool = tenure.pool(name);
        try (PoolMap map = other.pool(name).follow()) {
            BlockingQueue<List<SlotHolder>> seen = new LinkedBlockingQueue<>();
            map.onChange(seen::add);
            assertThat(nextOf(seen)).isEmpty();
            pool.resize(2);
            assertThat(nextOf(seen)).containsExactly(null, null);

            start(pool.one().address("10.0.0.1:80"), this::idle);
            SlotHolder holder = new SlotHolder("10.0.0.1:80", nextOf(started).token());
            assertThat(nextOf(seen)).containsExactly(holder, null);
            assertThat(map.slotCount()).isEqualTo(2);
            assertThat(map.holder(0)).isEqualTo(holder);
            assertThat(map.holder(2)).isNull();
            assertFails(InvalidArgumentException.class, "negative", () -> map.holder(-1));
        }
    }

    @Test
    void theSlotsOfANamedWorkerAreReservedAfterItLeaves() throws Exception {
        Pool pool = tenure.pool(name).name("worker-3");
        pool.resize(1);
        pool.setReturnDelay(LONG);
        start(pool, this::idle);
        nextOf(started);
        tenure.close();

        eventually(() -> assertThat(other.list("/pools/" + name + "/reserved/")).extracting(KeyValue::text).containsExactly("worker-3"));
    }

    @Test
    void invalidArgumentsAreRefused() {
        Pool pool = tenure.pool(name);
        assertFails(InvalidArgumentException.class, "slash", () -> tenure.pool("a/b"));
        assertFails(InvalidArgumentException.class, "1 to 120 bytes", () -> tenure.pool(""));
        assertFails(InvalidArgumentException.class, "slots, not 0", () -> pool.slots(0));
        assertFails(InvalidArgumentException.class, "slots, not 65537", () -> pool.resize(65_537));
        assertFails(InvalidArgumentException.class, "TTL", () -> pool.ttl(ofMillis(1)));
        assertFails(InvalidArgumentException.class, "null", () -> pool.name(null));
        assertFails(InvalidArgumentException.class, "null", () -> pool.work(null));
        assertFails(InvalidArgumentException.class, "control characters", () -> pool.slots(1).address("a\n").work(this::idle));
        assertFails(InvalidArgumentException.class, "negative", () -> pool.setReturnDelay(ofSeconds(-1)));
        assertFails(InvalidArgumentException.class, "a day", () -> pool.setReturnDelay(ofDays(2)));
    }

    @Test
    void aMissingPoolOrAnotherNumberOfSlotsEndsTheWorker() {
        Pool pool = tenure.pool(name);
        assertFails(NotFoundException.class, name, () -> pool.work(this::idle));
        pool.resize(3);
        assertFails(TenureException.class, "has 3 slots, not 2", () -> pool.slots(2).work(this::idle));
        eventually(() -> assertThat(ownLeases()).isEmpty());
    }

    @Test
    void aLimitedUserWorksOnlyInItsOwnPool() throws Exception {
        try (TenureServer secured = TenureServer.start()) {
            Auth.enable(secured);
            Auth.runAsRoot(secured, "role", "allow", Auth.USER, "--pool", "own");
            try (Tenure limited = Auth.user(secured).build()) {
                assertFails(PermissionException.class, "/pools/foreign/", () -> limited.pool("foreign").slots(1).work(this::idle));
                assertFails(PermissionException.class, "/pools/foreign/", () -> limited.pool("foreign").follow());

                start(limited.pool("own").slots(1), this::idle);
                long token = nextOf(started).token();
                assertThat(limited.pool("own").follow().holders()).containsExactly(new SlotHolder("", token));
            }
        }
    }

    private static Background<Void> start(Pool pool, Pool.Work work) {
        return Background.start(() -> {
            pool.work(work);
            return null;
        });
    }

    private void idle(Slot slot) throws InterruptedException {
        started.add(slot);
        new Semaphore(0).acquire();
    }

    private void hang(Slot slot, Semaphore finish) {
        started.add(slot);
        finish.acquireUninterruptibly();
    }

    private List<KeyValue> slotClaims() {
        return other.list("/pools/" + name + "/slots/");
    }
}
