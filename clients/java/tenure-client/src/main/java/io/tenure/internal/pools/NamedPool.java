package io.tenure.internal.pools;

import io.tenure.Pool;
import io.tenure.PoolMap;
import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.GrantSpec;
import io.tenure.internal.net.Rpc;
import io.tenure.internal.recipes.Names;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Clock;
import io.tenure.internal.runtime.Futures;
import io.tenure.v1.JoinPoolRequest;
import io.tenure.v1.SetPoolRequest;
import io.tenure.v1.SetPoolResponse;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;

/** Implements the public {@link Pool}. It checks the arguments, and keeps the options for a {@link Worker}. */
public final class NamedPool implements Pool {
    private static final Rpc<SetPoolRequest, SetPoolResponse> SET =
            Rpc.unary("tenure.v1.Pools/Set", SetPoolRequest.getDefaultInstance(), SetPoolResponse.getDefaultInstance());
    private static final int NAME_BYTES_MAX = 120;

    private final Core core;
    private final GrantSpec session;
    private final long closeTimeout;
    private final JoinPoolRequest join;

    public NamedPool(Core core, GrantSpec session, long closeTimeout, String name) {
        this(core, session, closeTimeout, JoinPoolRequest.newBuilder().setPool(Names.segment("name of a pool", name, NAME_BYTES_MAX)));
    }

    private NamedPool(Core core, GrantSpec session, long closeTimeout, JoinPoolRequest.Builder join) {
        this.core = core;
        this.session = session;
        this.closeTimeout = closeTimeout;
        this.join = join.build();
    }

    @Override
    public Pool slots(int count) {
        return with(join.toBuilder().setSlots(checkSlotCount(count)));
    }

    @Override
    public Pool name(String name) {
        return with(join.toBuilder().setName(Arguments.shortText("name of a worker", name)));
    }

    @Override
    public Pool address(String address) {
        return with(join.toBuilder().setAddress(Arguments.shortText("address of a worker", address)));
    }

    @Override
    public Pool one() {
        return with(join.toBuilder().setOne(true));
    }

    @Override
    public Pool ttl(Duration ttl) {
        return new NamedPool(core, session.with(session.request.toBuilder().setTtlMs(Arguments.ttlMillis(ttl))), closeTimeout,
                join.toBuilder());
    }

    private Pool with(JoinPoolRequest.Builder changed) {
        return new NamedPool(core, session, closeTimeout, changed);
    }

    private static int checkSlotCount(int count) {
        Arguments.require(count >= 1 && count <= PoolKeys.SLOTS_MAX, "a pool has 1 to " + PoolKeys.SLOTS_MAX + " slots, not " + count);
        return count;
    }

    @Override
    public void work(Work work) throws InterruptedException {
        new Worker(core, session, closeTimeout, join).run(Arguments.present("work", work));
    }

    @Override
    public CompletableFuture<PoolMap> followAsync() {
        return core.loop.submit(cancelled -> new PoolFollower(core, join.getPool()).start(), PoolMap::close);
    }

    @Override
    public CompletableFuture<Void> resizeAsync(int slotCount) {
        return set(SetPoolRequest.newBuilder().setSlots(checkSlotCount(slotCount)));
    }

    @Override
    public CompletableFuture<Void> setReturnDelayAsync(Duration delay) {
        return set(SetPoolRequest.newBuilder().setReturnDelayMs(Arguments.nanos("return delay", delay) / Clock.MILLISECOND));
    }

    /** Without a write ID, a late attempt could undo a later change. */
    private CompletableFuture<Void> set(SetPoolRequest.Builder settings) {
        SetPoolRequest request = settings.setPool(join.getPool()).build();
        return core.loop.submit(() -> Futures.withoutValue(core.cluster.callWithId(
                Clock.FOREVER, id -> connection -> connection.send(SET.withWriteId(id), request, core.cluster.timeout))));
    }
}
