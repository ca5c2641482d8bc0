package tenure;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.ClientBuilder;
import io.etcd.jetcd.Election;
import io.etcd.jetcd.Lock;
import io.etcd.jetcd.election.CampaignResponse;
import io.etcd.jetcd.election.LeaderResponse;
import io.etcd.jetcd.options.PutOption;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/**
 * Uses leases, locks and elections through jetcd, whose locks need the gRPC services. Arguments: an endpoint, a prefix for all names, and
 * optionally a user, whose password is its name.
 */
public final class Compat {
    private static final long TIMEOUT_S = 30;

    public static void main(String[] arguments) throws Exception {
        ClientBuilder builder = Client.builder().endpoints(arguments[0]);
        if (arguments.length > 2) {
            builder.user(bytes(arguments[2])).password(bytes(arguments[2]));
        }
        try (Client client = builder.build()) {
            locks(client, bytes(arguments[1] + "lock"));
            elections(client, bytes(arguments[1] + "election"));
        }
        System.out.println("ok");
    }

    private static void locks(Client client, ByteSequence name) throws Exception {
        Lock locks = client.getLockClient();
        long first = lease(client), second = lease(client);
        ByteSequence held = get(locks.lock(name, first)).getKey();
        expect("key", held, bytes(name + "/" + Long.toHexString(first)));
        var waiting = locks.lock(name, second);
        get(client.getKVClient().put(bytes(name + "-other"), bytes("x"), PutOption.builder().withLeaseId(first).build()));
        expect("waits", waiting.isDone(), false);
        get(locks.unlock(held));
        expect("next", get(waiting).getKey(), bytes(name + "/" + Long.toHexString(second)));
        get(client.getLeaseClient().revoke(second));
        get(locks.unlock(get(locks.lock(name, first)).getKey()));
    }

    private static void elections(Client client, ByteSequence name) throws Exception {
        Election elections = client.getElectionClient();
        BlockingQueue<String> leaders = new LinkedBlockingQueue<>();
        elections.observe(name, new Election.Listener() {
            @Override
            public void onNext(LeaderResponse response) {
                leaders.add(response.getKv().getValue().toString(UTF_8));
            }

            @Override
            public void onError(Throwable error) {
                leaders.add(error.toString());
            }

            @Override
            public void onCompleted() {}
        });
        CampaignResponse won = get(elections.campaign(name, lease(client), bytes("one")));
        expect("leader", get(elections.leader(name)).getKv().getValue(), bytes("one"));
        expect("observed", leaders.poll(TIMEOUT_S, TimeUnit.SECONDS), "one");
        get(elections.proclaim(won.getLeader(), bytes("one again")));
        expect("observed", leaders.poll(TIMEOUT_S, TimeUnit.SECONDS), "one again");
        var next = elections.campaign(name, lease(client), bytes("two"));
        get(elections.resign(won.getLeader()));
        get(next);
        expect("observed", leaders.poll(TIMEOUT_S, TimeUnit.SECONDS), "two");
    }

    private static long lease(Client client) throws Exception {
        return get(client.getLeaseClient().grant(60)).getID();
    }

    private static ByteSequence bytes(String text) {
        return ByteSequence.from(text, UTF_8);
    }

    private static <T> T get(CompletableFuture<T> answer) throws Exception {
        return answer.get(TIMEOUT_S, TimeUnit.SECONDS);
    }

    private static void expect(String what, Object found, Object wanted) {
        if (!wanted.equals(found)) {
            throw new AssertionError(what + ": got " + found + ", want " + wanted);
        }
    }
}
