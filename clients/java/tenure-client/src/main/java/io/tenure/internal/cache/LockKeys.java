package io.tenure.internal.cache;

import io.tenure.etcd.KeyValue;
import io.tenure.etcd.RangeRequest;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Store;
import io.tenure.internal.leases.Core;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** Tells the entries of a map from the keys of locks below its prefix, such as those of the lock {@code orders/17} in {@code orders/}. */
final class LockKeys {
    /** The ends of the keys for a chosen successor, and for the reason of a break. */
    private static final Pattern NOTE = Pattern.compile("\0(next|broken [0-9]+)\\z");
    private static final Pattern LEASE_ID = Pattern.compile("-?[0-9a-f]{1,19}");
    /** Limits the size of a response. */
    private static final int BATCH_KEYS_MAX = 1000;

    private LockKeys() {}

    /** A claim ends with the ID of its lease. The elections of Node's etcd3 write it in decimal. */
    static boolean isEntry(KeyValue kv) {
        long lease = kv.getLease();
        if (lease == 0) {
            return true;
        }
        String last = lastPart(kv);
        return !last.equals(Long.toString(lease, 16)) && !last.equals(Long.toString(lease)) && !isNote(last);
    }

    private static boolean isNote(String last) {
        return last.indexOf('\0') >= 0 && NOTE.matcher(last).find();
    }

    private static String lastPart(KeyValue kv) {
        String key = kv.getKey().toStringUtf8();
        return key.substring(key.lastIndexOf('/') + 1);
    }

    static List<KeyValue> entriesIn(List<KeyValue> kvs) {
        if (kvs.size() == 1 && isEntry(kvs.get(0))) {
            // A hit of a cache should be cheap.
            return kvs;
        }
        return kvs.stream().filter(LockKeys::isEntry).collect(Collectors.toList());
    }

    /** Reads no values. A list of keys has no leases, so it reads these for the batches in which a key could belong to a lock. */
    static CompletableFuture<Long> countEntries(Core core, KeyRange all) {
        return core.store.load(all.range().setKeysOnly(true)).thenCompose(found -> {
            CompletableFuture<Long> count = CompletableFuture.completedFuture(0L);
            for (int start = 0; start < found.getKvsCount(); start += BATCH_KEYS_MAX) {
                List<KeyValue> batch = found.getKvsList().subList(start, Math.min(start + BATCH_KEYS_MAX, found.getKvsCount()));
                // Checking many keys in one task would delay renewals.
                count = count.thenComposeAsync(
                        sum -> countEntries(core.store, batch, found.getHeader().getRevision()).thenApply(more -> sum + more), core.loop);
            }
            return count;
        });
    }

    private static CompletableFuture<Integer> countEntries(Store store, List<KeyValue> batch, long revision) {
        if (batch.stream().map(LockKeys::lastPart).noneMatch(last -> LEASE_ID.matcher(last).matches() || isNote(last))) {
            return CompletableFuture.completedFuture(batch.size());
        }
        // With this order, the response has the leases without the values.
        return store.read(KeyRange.of(batch.get(0).getKey()).range().setRangeEnd(KeyRange.after(batch.get(batch.size() - 1).getKey()))
                .setRevision(revision).setKeysOnly(true).setSortTarget(RangeRequest.SortTarget.VALUE))
                .thenApply(found -> entriesIn(found.getKvsList()).size());
    }
}
