// The program of docs/guides/java.md. Its arguments are the endpoints.
package example;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.PutOption;
import io.tenure.v1.GrantRequest;
import io.tenure.v1.GrantResponse;
import io.tenure.v1.Lease;
import io.tenure.v1.ListRequest;
import io.tenure.v1.ListResponse;
import io.tenure.v1.NewLease;
import java.time.Duration;
import java.util.concurrent.ThreadLocalRandom;

public final class Orders {
    private Orders() {}

    public static void main(String[] endpoints) throws InterruptedException {
        try (Cluster cluster = Cluster.at(endpoints).timeout(Duration.ofSeconds(20)).build()) {
            ship(cluster);
            letExpire(cluster);
        }
    }

    private static void ship(Cluster cluster) throws InterruptedException {
        Duration ttl = Duration.ofSeconds(15);
        Duration wait = Duration.ofMinutes(1);
        try (Lock lock = Lock.acquire(cluster, "locks/orders", "orders-api@node-7", ttl, wait)) {
            Thread worker = Thread.currentThread();
            lock.onLost(loss -> {
                worker.interrupt();
                System.err.println("lost the lock: " + loss.cause());
            });
            lock.commit(Op.put(ByteSequence.from("orders/17", UTF_8), ByteSequence.from("shipped", UTF_8), PutOption.DEFAULT));
            System.out.println("shipped with token " + lock.token());
        }
    }

    private static void letExpire(Cluster cluster) throws InterruptedException {
        long id = ThreadLocalRandom.current().nextLong(1, Long.MAX_VALUE);
        NewLease lease = NewLease.newBuilder().setId(id).setTtlMs(300).setHolder("probe@node-7").build();
        GrantRequest grant = GrantRequest.newBuilder().addLeases(lease).build();
        GrantResponse granted = cluster.leases((stub, reply) -> stub.grant(grant, reply));
        if (granted.getResults(0).hasRefusal()) {
            throw new IllegalStateException(granted.getResults(0).getRefusal().getMessage());
        }

        ListRequest list = ListRequest.newBuilder().addIds(id).setEnded(true).build();
        ListResponse found;
        do {
            Thread.sleep(100);
            found = cluster.leases((stub, reply) -> stub.list(list, reply));
        } while (found.getLeasesCount() == 0);
        Lease ended = found.getLeases(0);
        System.out.println(ended.getHolder() + ", TTL " + ended.getTtlMs() + " ms: " + ended.getEnd().getCause());
    }
}
