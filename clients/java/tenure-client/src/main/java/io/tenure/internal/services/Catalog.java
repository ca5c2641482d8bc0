package io.tenure.internal.services;

import com.google.protobuf.ByteString;
import io.tenure.etcd.KeyValue;
import io.tenure.etcd.RangeResponse;
import io.tenure.internal.keys.KeyRange;
import io.tenure.internal.leases.Core;
import io.tenure.internal.recipes.Work;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Loop;
import io.tenure.services.Instance;
import io.tenure.services.InstanceList;
import io.tenure.services.Registration;
import io.tenure.services.Service;
import io.tenure.services.Services;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/** Checks the arguments of {@link Services}, and passes its calls to the client's event loop. */
public final class Catalog implements Services {
    private final Core core;

    public Catalog(Core core) {
        this.core = core;
    }

    @Override
    public Registration register(Service service) {
        Arguments.require(service instanceof ServiceSpec, "describe the instance with Service.of");
        RegistrationHandle registration = new RegistrationHandle(core, (ServiceSpec) service);
        core.loop.execute(registration::start);
        if (core.loop.isClosed()) {
            throw Loop.closedError();
        }
        return registration;
    }

    @Override
    public CompletableFuture<List<Instance>> listAsync(String service) {
        return read(Scope.of(service));
    }

    @Override
    public CompletableFuture<List<Instance>> listAllAsync() {
        return read(Scope.ALL);
    }

    private CompletableFuture<List<Instance>> read(Scope scope) {
        return core.loop.submit(() -> LateLeases.read(core, scope).thenCompose(late -> {
            CompletableFuture<List<KeyValue>> keys = load(scope.instances);
            CompletableFuture<List<KeyValue>> maintenance = load(scope.maintenance);
            return CompletableFuture.allOf(keys, maintenance)
                    .thenCompose(done -> Work.aside(core.loop, () -> Listing.EMPTY.next(keys.join(), maintenance.join(), late).all));
        }));
    }

    private CompletableFuture<List<KeyValue>> load(ByteString prefix) {
        return core.store.load(KeyRange.prefix(prefix).range()).thenApply(RangeResponse::getKvsList);
    }

    @Override
    public CompletableFuture<InstanceList> followAsync(String service) {
        return startFollower(Scope.of(service));
    }

    @Override
    public CompletableFuture<InstanceList> followAllAsync() {
        return startFollower(Scope.ALL);
    }

    private CompletableFuture<InstanceList> startFollower(Scope scope) {
        return core.loop.submit(cancelled -> new ServiceFollower(core, scope).start(), InstanceList::close);
    }
}
