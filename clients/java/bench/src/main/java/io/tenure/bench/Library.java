package io.tenure.bench;

import io.tenure.Tenure;
import io.tenure.bench.Client.Mutex;
import java.util.concurrent.locks.Lock;
import java.util.function.BiFunction;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/** The compared locks. Each client has its default settings. */
enum Library implements Column {
    TENURE("Tenure", Server.TENURE),
    CURATOR("Curator", Server.ZOOKEEPER),
    REDISSON("Redisson", Server.REDIS),
    REDISSON_FAIR("Redisson, fair", Server.REDIS);

    private final String title;
    final Server server;

    Library(String title, Server server) {
        this.title = title;
        this.server = server;
    }

    @Override
    public String title() {
        return title;
    }

    Client connect(String address) {
        return switch (this) {
            case TENURE -> tenure(address);
            case CURATOR -> curator(address);
            case REDISSON -> redisson(address, (client, name) -> client.getLock("locks/" + name));
            case REDISSON_FAIR -> redisson(address, (client, name) -> client.getFairLock("fair/" + name));
        };
    }

    private static Client tenure(String address) {
        Tenure client = Tenure.builder().endpoints(address).build();
        return new Client(name -> Mutex.of(client.lock("locks/" + name).asJavaLock()), client::close);
    }

    private static Client curator(String address) {
        CuratorFramework client = CuratorFrameworkFactory.newClient(address, new ExponentialBackoffRetry(1000, 3));
        client.start();
        return new Client(name -> {
            InterProcessMutex mutex = new InterProcessMutex(client, "/locks/" + name);
            return new Mutex(mutex::acquire, mutex::release);
        }, client::close);
    }

    private static RedissonClient redissonClient(String address) {
        Config config = new Config();
        config.useSingleServer().setAddress("redis://" + address);
        return Redisson.create(config);
    }

    private static Client redisson(String address, BiFunction<RedissonClient, String, Lock> locks) {
        RedissonClient client = redissonClient(address);
        return new Client(name -> Mutex.of(locks.apply(client, name)), client::shutdown);
    }
}
