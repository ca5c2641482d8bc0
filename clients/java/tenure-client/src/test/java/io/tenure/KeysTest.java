package io.tenure;

import static io.tenure.support.Waiting.eventually;
import static io.tenure.support.Waiting.nextOf;
import static io.tenure.support.Waiting.resultOf;
import static java.time.Duration.ofMillis;
import static java.util.Objects.requireNonNull;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.support.Logs;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/** Keys, transactions and watches. */
class KeysTest extends ServerFixture {
    @Test
    void keysAreWrittenReadAndDeleted() {
        String key = name + "/订单\n😀";
        long created = tenure.put(key, "text");
        long changed = tenure.put(key, new byte[] {0, -1});
        KeyValue found = requireNonNull(other.get(key));
        assertThat(found.value()).containsExactly(0, -1);
        assertThat(found).returns(key, KeyValue::key).returns(created, KeyValue::createRevision).returns(changed, KeyValue::modRevision)
                .returns(2L, KeyValue::version).returns(0L, KeyValue::leaseId);
        assertThat(tenure.list("")).extracting(KeyValue::key).contains(key);
        assertThat(tenure.delete(key)).isTrue();
        assertThat(tenure.delete(key)).isFalse();
        assertThat(tenure.get(key)).isNull();
    }

    @Test
    void aKeyWithATtlIsNotRenewedAndOutlivesTheClient() {
        tenure.put(name, "short", ofMillis(200));
        eventually(() -> assertThat(other.get(name)).isNull());
        long revision = tenure.put(name, "long", LONG);
        tenure.close();
        assertThat(other.list(name)).extracting(KeyValue::modRevision).containsExactly(revision);
    }

    @Test
    void aBurstOfWritesIsListedInOrder() throws Exception {
        CompletableFuture<?>[] puts = new CompletableFuture<?>[500];
        Arrays.setAll(puts, i -> tenure.putAsync(name + i, new byte[0]));
        resultOf(CompletableFuture.allOf(puts));
        assertThat(tenure.list(name)).extracting(KeyValue::key).hasSize(500).isSorted().doesNotHaveDuplicates();
    }

    @Test
    void aTransactionRunsOneOfItsBranches() {
        Txn create = tenure.txn().ifAbsent(name).put(name, "a").put(name + "/1", "b").put(name + "/2", new byte[0]).otherwise().get(name);
        TxnResult created = create.commit();
        assertThat(created.succeeded()).isTrue();
        TxnResult refused = create.commit();
        assertThat(refused.succeeded()).isFalse();
        assertThat(refused.reads()).extracting(KeyValue::text).containsExactly("a");
        assertThat(tenure.txn().ifValue(name, "b").delete(name).commit().deletedCount()).isZero();
        TxnResult deleted = tenure.txn().ifPresent(name).ifValue(name, "a").ifModRevision(name, created.revision())
                .list(name + "/").deletePrefix(name + "/").delete(name).commit();
        assertThat(deleted.reads()).extracting(KeyValue::text).containsExactly("b", "");
        assertThat(deleted.deletedCount()).isEqualTo(3);
        assertFails(NotFoundException.class, "lease", tenure.txn().put(name, "a", 17)::commit);
    }

    @Test
    void aWatchContinuesAfterOutagesAndErrorsOfItsListener() throws Exception {
        BlockingQueue<KeyEvent> events = new LinkedBlockingQueue<>();
        long revision = other.put(name, "before");
        other.put(name, "after");
        try (Logs logs = Logs.capture()) {
            Watch watch = tenure.watch(name, revision, event -> {
                events.add(event);
                if (!event.isDeleted()) {
                    throw new IllegalStateException(name);
                }
            });
            assertThat(nextOf(events).text()).isEqualTo("after");
            logs.await("a callback has failed", name);
            proxy.down();
            other.delete(name);
            proxy.restore();
            assertThat(nextOf(events).isDeleted()).isTrue();
            watch.close();
            resultOf(watch.ended());
        }
    }

    @Test
    void aSlowListenerMissesNothingAndDelaysNoOther() {
        Semaphore gate = new Semaphore(0);
        List<Long> slow = new CopyOnWriteArrayList<>();
        List<Long> fast = new CopyOnWriteArrayList<>();
        tenure.watch(name, event -> {
            gate.acquireUninterruptibly();
            slow.add(event.modRevision());
        });
        tenure.watch(name, event -> fast.add(event.modRevision()));
        // This is more than the client keeps for a listener.
        List<Long> written = IntStream.range(0, 24).mapToObj(i -> other.put(name, new byte[1 << 20])).collect(Collectors.toList());
        eventually(() -> assertThat(fast).isEqualTo(written));
        gate.release(1000);
        eventually(() -> assertThat(slow).isEqualTo(written));
    }

    @Test
    void aWatchOfCompactedChangesFails() {
        long revision = other.put(name, "1");
        other.put(name, "2");
        server.run("compact", Long.toString(other.put(name, "3")));
        Watch watch = tenure.watch(name, revision, event -> {});
        assertFails(CompactedException.class, "read the keys again", () -> resultOf(watch.ended()));
    }
}
