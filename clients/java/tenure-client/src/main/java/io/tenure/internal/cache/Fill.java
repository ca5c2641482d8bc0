package io.tenure.internal.cache;

import com.google.protobuf.ByteString;
import io.tenure.UnavailableException;
import io.tenure.etcd.Compare;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.ResponseHeader;
import io.tenure.etcd.TxnRequest;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.keys.Ops;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.GrantSpec;
import io.tenure.internal.runtime.Futures;
import io.tenure.v1.NewLease;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/**
 * Fills a missing key of a cache, so that only one caller in the cluster computes its value.
 *
 * <p>That caller first writes a placeholder, the mark, on a lease that expires if the caller crashes. Other callers see the mark and wait.
 * The result replaces the mark only if the key has not changed since. So deleting the key also discards a result that is being computed.
 */
final class Fill {
    /** The value of a key that is being filled, in all languages. */
    static final ByteString MARK = ByteString.copyFromUtf8("\0filling");

    /** Its TTL is how long others wait for a caller that has crashed. */
    static final GrantSpec FILLER = GrantSpec.of(NewLease.newBuilder().setTtlMs(5000).setForget(true));

    /** Completing it from outside stops the call. */
    final CompletableFuture<byte[]> result = new CompletableFuture<>();

    private final Core core;
    private final Entries entries;
    private final Mirror mirror;
    private final ByteString key;
    private final long ttlMillis;
    private final Supplier<CompletableFuture<ByteString>> loader;

    /** The future of the loader must complete on the loop. */
    Fill(Core core, Entries entries, Mirror mirror, ByteString key, long ttlMillis, Supplier<CompletableFuture<ByteString>> loader) {
        this.core = core;
        this.entries = entries;
        this.mirror = mirror;
        this.key = key;
        this.ttlMillis = ttlMillis;
        this.loader = loader;
    }

    static @Nullable KeyValue filled(List<KeyValue> found) {
        return found.isEmpty() || found.get(0).getValue().equals(MARK) ? null : found.get(0);
    }

    /** The calls of one cache for the same key take turns, so that only one of them asks the cluster. */
    void start(Map<ByteString, Fill> fills) {
        then(mirror.read(KeyRange.of(key)), found -> {
            KeyValue kv = filled(found);
            Fill first = fills.get(key);
            if (kv != null) {
                result.complete(kv.getValue().toByteArray());
            } else if (first == null) {
                fills.put(key, this);
                Futures.always(result, () -> fills.remove(key));
                attempt();
            } else {
                first.result.whenCompleteAsync((value, error) -> {
                    // During an outage, the timeouts of the turns would add up.
                    if (error instanceof UnavailableException) {
                        result.completeExceptionally(error);
                    } else {
                        start(fills);
                    }
                }, core.loop);
            }
        });
    }

    private void attempt() {
        then(core.store.read(KeyRange.of(key).range()), response -> {
            KeyValue kv = filled(response.getKvsList());
            if (kv != null) {
                mirror.invalidate(key);
                result.complete(kv.getValue().toByteArray());
            } else {
                // A mark without a lease would never expire.
                KeyValue mark = response.getKvsCount() == 0 ? KeyValue.getDefaultInstance() : response.getKvs(0);
                then(mark.getLease() == 0 ? fill(mark.getModRevision()) : change(response.getHeader()), done -> attempt());
            }
        });
    }

    /** It also ends after a while, so that the next read reports an outage. */
    private CompletableFuture<Void> change(ResponseHeader after) {
        CompletableFuture<Void> changed = core.loop.atMost(core.cluster.timeout, result);
        core.watches.signal(KeyRange.of(key), after.getClusterId(), after.getRevision(), event -> true, changed);
        return changed;
    }

    /** Completes the result, unless the key has changed since this revision, which is 0 for a missing key. */
    private CompletableFuture<Void> fill(long seen) {
        return core.grants.grant(FILLER).thenCompose(filler -> {
            TxnRequest mark =
                    TxnRequest.newBuilder().addCompare(Ops.modifiedAt(key, seen)).addSuccess(Ops.put(key, MARK, filler.id)).build();
            CompletableFuture<Void> over = core.store.commit(mark)
                    .thenCompose(marked -> marked.getSucceeded() && !result.isDone() ? compute(marked.getHeader()) : Futures.done());
            // This deletes the mark, unless the value has replaced it.
            Futures.always(CompletableFuture.anyOf(over, result), () -> core.grants.release(filler, ""));
            return over;
        });
    }

    private CompletableFuture<Void> compute(ResponseHeader marked) {
        Compare isUnchanged = Ops.modifiedAt(key, marked.getRevision());
        return loader.get().thenCompose(value -> entries.put(Entries.of(key, value), ttlMillis, isUnchanged)
                .thenCompose(isStored -> isStored ? CompletableFuture.completedFuture(value) : newerOr(value))
                .thenAccept(chosen -> result.complete(chosen.toByteArray())));
    }

    private CompletableFuture<ByteString> newerOr(ByteString computed) {
        return core.store.read(KeyRange.of(key).range()).thenApply(response -> {
            mirror.invalidate(key);
            KeyValue newer = filled(response.getKvsList());
            return newer == null ? computed : newer.getValue();
        });
    }

    private <T> void then(CompletableFuture<T> step, Consumer<T> next) {
        Futures.when(step, value -> {
            if (!result.isDone()) {
                next.accept(value);
            }
        }, result::completeExceptionally);
    }
}
