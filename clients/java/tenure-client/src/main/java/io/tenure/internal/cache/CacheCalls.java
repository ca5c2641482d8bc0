package io.tenure.internal.cache;

import com.google.protobuf.ByteString;
import io.tenure.cache.Cache;
import io.tenure.cache.CacheOptions;
import io.tenure.cache.Caches;
import io.tenure.cache.Codec;
import io.tenure.cache.ExpiringMap;
import io.tenure.internal.keys.Watches;
import io.tenure.internal.leases.Core;
import io.tenure.internal.net.Rpc;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Futures;
import io.tenure.v1.AllowRequest;
import io.tenure.v1.AllowResponse;
import java.util.concurrent.CompletableFuture;

/** Opens the caches and maps of one client. */
public final class CacheCalls implements Caches {
    private final Core core;
    private final Watches watches;
    private final Entries entries;

    /** The watches are those for listeners of the program. */
    public CacheCalls(Core core, Watches watches) {
        this.core = core;
        this.watches = watches;
        entries = new Entries(core);
    }

    @Override
    public CompletableFuture<Cache> cacheAsync(String prefix, CacheOptions options) {
        ByteString bytes = Arguments.text("prefix", prefix);
        return core.loop.submit(
                cancelled -> CacheHandle.open(core, entries, bytes, options, false).thenApply(cache -> cache), Cache::closeAsync);
    }

    @Override
    public CompletableFuture<Void> allowCachesAsync(String prefix) {
        return call("tenure.v1.Caches/Allow", prefix);
    }

    @Override
    public CompletableFuture<Void> disallowCachesAsync(String prefix) {
        return call("tenure.v1.Caches/Disallow", prefix);
    }

    private CompletableFuture<Void> call(String method, String prefix) {
        AllowRequest request = AllowRequest.newBuilder().setPrefix(Arguments.text("prefix", prefix)).build();
        Rpc<AllowRequest, AllowResponse> rpc = Rpc.unary(method, AllowRequest.getDefaultInstance(), AllowResponse.getDefaultInstance());
        return core.loop.submit(() -> Futures.withoutValue(core.cluster.call(rpc, request)));
    }

    @Override
    public <V> ExpiringMap<V> map(String prefix, Codec<V> codec) {
        ByteString bytes = Arguments.text("prefix", prefix);
        Arguments.require(!bytes.isEmpty(), "the prefix of a map must not be empty; use one like \"carts/\"");
        return new MapHandle<>(core, entries, watches, bytes, Arguments.present("codec", codec));
    }
}
