package io.tenure.services;

import io.tenure.internal.runtime.Blocking;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/**
 * Says where each service runs, and whether it is healthy. {@code tenure role allow --service} grants the permissions.
 *
 * <pre>{@code
 * Registration web = tenure.services().register(Service.of("web", "10.0.0.7").port(8080).check(Check.http("/health")));
 * InstanceList orders = tenure.services().follow("orders");
 * orders.healthy().forEach(instance -> System.out.println(instance.endpoint()));
 * }</pre>
 */
public interface Services {
    /** Registers an instance in the background, even if the cluster is unreachable now. {@link Registration#awaitListed} waits for it. */
    Registration register(Service service);

    /** Reads the instances of a service once, in the order of their IDs. An unknown service has none. */
    default List<Instance> list(String service) {
        return Blocking.join(listAsync(service));
    }

    /** Like {@link #list}, without blocking. */
    CompletableFuture<List<Instance>> listAsync(String service);

    /** Like {@link #list}, for all services. {@code tenure role allow --list service} grants the permission. */
    default List<Instance> listAll() {
        return Blocking.join(listAllAsync());
    }

    /** Like {@link #listAll}, without blocking. */
    CompletableFuture<List<Instance>> listAllAsync();

    /** Like {@link #list}, and keeps the result up to date until it is closed. */
    default InstanceList follow(String service) {
        return Blocking.join(followAsync(service));
    }

    /** Like {@link #follow}, without blocking. */
    CompletableFuture<InstanceList> followAsync(String service);

    /** Like {@link #follow}, for all services. */
    default InstanceList followAll() {
        return Blocking.join(followAllAsync());
    }

    /** Like {@link #followAll}, without blocking. */
    CompletableFuture<InstanceList> followAllAsync();
}
