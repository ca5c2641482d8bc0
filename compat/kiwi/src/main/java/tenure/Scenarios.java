// Uses kiwiproject's consul-client through the agents node-1 and node-2. Arguments: a scenario and the URLs of both agents.
package tenure;

import java.math.BigInteger;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import org.kiwiproject.consul.Consul;
import org.kiwiproject.consul.ConsulException;
import org.kiwiproject.consul.KeyValueClient;
import org.kiwiproject.consul.cache.KVCache;
import org.kiwiproject.consul.cache.ServiceHealthCache;
import org.kiwiproject.consul.model.agent.ImmutableCheck;
import org.kiwiproject.consul.model.agent.ImmutableRegistration;
import org.kiwiproject.consul.model.agent.Member;
import org.kiwiproject.consul.model.health.HealthCheck;
import org.kiwiproject.consul.model.health.Node;
import org.kiwiproject.consul.model.kv.ImmutableOperation;
import org.kiwiproject.consul.model.kv.Operation;
import org.kiwiproject.consul.model.kv.Value;
import org.kiwiproject.consul.model.kv.Verb;
import org.kiwiproject.consul.model.session.ImmutableSession;
import org.kiwiproject.consul.model.session.SessionInfo;
import org.kiwiproject.consul.option.ImmutableDeleteOptions;
import org.kiwiproject.consul.option.ImmutablePutOptions;
import org.kiwiproject.consul.option.Options;
import org.kiwiproject.consul.option.PutOptions;

public final class Scenarios {
  // Only a failing scenario waits this long.
  private static final Duration DEADLINE = Duration.ofMinutes(2);
  // This is longer than the deadline, so a cache passes only if a change ends its blocking query.
  private static final int WATCH_SECONDS = 300;

  private final Consul one;
  private final Consul two;
  private final KeyValueClient keys;
  private final KeyValueClient otherKeys;

  private Scenarios(String url, String otherUrl) {
    one = connect(url);
    two = connect(otherUrl);
    keys = one.keyValueClient();
    otherKeys = two.keyValueClient();
  }

  private static Consul connect(String url) {
    return Consul.builder().withUrl(url).withReadTimeoutMillis(2000L * WATCH_SECONDS).build();
  }

  public static void main(String[] args) throws Exception {
    // The client's threads would keep the program running.
    Thread.currentThread()
        .setUncaughtExceptionHandler(
            (thread, error) -> {
              error.printStackTrace();
              System.exit(1);
            });
    var scenarios = new Scenarios(args[1], args[2]);
    switch (args[0]) {
      case "keys" -> scenarios.keys();
      case "key-cache" -> scenarios.keyCache();
      case "sessions" -> scenarios.sessions();
      case "transactions" -> scenarios.transactions();
      case "checks" -> scenarios.checks();
      case "health-cache" -> scenarios.healthCache();
      case "nodes" -> scenarios.nodes();
      default -> throw new IllegalArgumentException("no scenario is named " + args[0]);
    }
    System.exit(0);
  }

  private void keys() {
    expect(Optional.empty(), keys.getValue("shop/color"));
    expect(true, keys.putValue("shop/color", "grün", Long.MAX_VALUE, cas(0)));
    expect(false, otherKeys.putValue("shop/color", "red", 0, cas(0)));
    Value first = value("shop/color");
    expect(Optional.of("grün"), first.getValueAsString());
    expect(Long.MAX_VALUE, first.getFlags());
    expect(first.getCreateIndex(), first.getModifyIndex());

    expect(true, keys.putValue("shop/color", "blue", 7, cas(first.getModifyIndex())));
    expect(false, keys.putValue("shop/color", "red", 8, cas(first.getModifyIndex())));
    Value second = value("shop/color");
    expect(Optional.of("blue"), second.getValueAsString());
    expect(7L, second.getFlags());
    expect(first.getCreateIndex(), second.getCreateIndex());
    expect(true, second.getModifyIndex() > first.getModifyIndex());

    keys.putValue("shop/sizes/extra large", "50");
    keys.putValue("shop/empty");
    keys.putValue("shopping", "list");
    expect(Optional.empty(), value("shop/empty").getValue());
    expect(List.of("shop/color", "shop/empty", "shop/sizes/"), otherKeys.getKeys("shop/", "/"));
    expect(List.of("blue", "50", "list"), otherKeys.getValuesAsString("shop"));

    keys.deleteKey("shop/color", ImmutableDeleteOptions.builder().cas(first.getModifyIndex()).build());
    expect(second, value("shop/color"));
    keys.deleteKey("shop/color", ImmutableDeleteOptions.builder().cas(second.getModifyIndex()).build());
    expect(Optional.empty(), otherKeys.getValue("shop/color"));
    keys.deleteKeys("shop/");
    expect(List.of("shopping"), otherKeys.getKeys("shop"));
  }

  private void keyCache() throws Exception {
    try (var cache = KVCache.newCache(otherKeys, "shop/", WATCH_SECONDS)) {
      Callable<Object> content = () -> texts(cache.getMap());
      cache.start();
      expect(true, cache.awaitInitialized(DEADLINE.toSeconds(), TimeUnit.SECONDS));
      expect(Map.of(), content.call());

      keys.putValue("shop/color", "red");
      keys.putValue("shop/sizes/small", "36");
      keys.putValue("shopping", "list");
      await(Map.of("color", "red", "sizes/small", "36"), content);
      keys.putValue("shop/color", "blue");
      await(Map.of("color", "blue", "sizes/small", "36"), content);
      keys.deleteKey("shop/color");
      await(Map.of("sizes/small", "36"), content);
      keys.deleteKeys("shop/");
      await(Map.of(), content);
    }
  }

  private void sessions() {
    var settings = ImmutableSession.builder().name("worker").ttl("600s").lockDelay("0s");
    String holder = one.sessionClient().createSession(settings.build()).getId();
    String waiter = two.sessionClient().createSession(settings.behavior("delete").build()).getId();
    SessionInfo info = two.sessionClient().getSessionInfo(holder).orElseThrow();
    expect(Optional.of("worker"), info.getName());
    expect("node-1", info.getNode());
    expect("release", info.getBehavior());
    expect(0L, info.getLockDelay());
    expect(Optional.of("600s"), two.sessionClient().renewSession(holder).orElseThrow().getTtl());
    expect(List.of("node-1", "node-2"), sorted(one.sessionClient().listSessions(), SessionInfo::getNode));

    expect(true, keys.acquireLock("leader", "one", holder));
    expect(false, otherKeys.acquireLock("leader", "two", waiter));
    expect(false, otherKeys.releaseLock("leader", waiter));
    expect(Optional.of(holder), otherKeys.getSession("leader"));
    expect(true, keys.releaseLock("leader", holder));
    expect(Optional.empty(), otherKeys.getSession("leader"));

    expect(true, keys.acquireLock("leader", "one", holder));
    one.sessionClient().destroySession(holder);
    expect(Optional.empty(), two.sessionClient().getSessionInfo(holder));
    expect(Optional.empty(), otherKeys.getSession("leader"));
    expect(Optional.of("one"), otherKeys.getValueAsString("leader"));
    expectStatus(404, () -> one.sessionClient().renewSession(holder));
    expectStatus(500, () -> keys.acquireLock("leader", holder));

    expect(true, otherKeys.acquireLock("leader", "two", waiter));
    expect(3L, value("leader").getLockIndex());
    two.sessionClient().destroySession(waiter);
    expect(Optional.empty(), keys.getValue("leader"));
  }

  private void transactions() {
    String session = one.sessionClient().createSession(ImmutableSession.builder().build()).getId();
    List<Value> results =
        transact(
            operation(Verb.SET, "bank/a").value("10").flags(3).build(),
            operation(Verb.CHECK_AND_SET, "bank/b").value("20").index(BigInteger.ZERO).build(),
            operation(Verb.LOCK, "lock").value("one").session(session).build(),
            operation(Verb.GET, "bank/a").build());
    expect(List.of("bank/a", "bank/b", "lock", "bank/a"), results.stream().map(Value::getKey).toList());
    expect(value("bank/a"), results.get(3));
    expect(Optional.of("10"), results.get(3).getValueAsString());
    expect(3L, results.getFirst().getFlags());
    expect(Optional.of(session), results.get(2).getSession());
    var index = BigInteger.valueOf(results.getFirst().getModifyIndex());
    expect(index.longValue(), value("bank/b").getModifyIndex());

    Operation[] transfer = {
      operation(Verb.CHECK_SESSION, "lock").session(session).build(),
      operation(Verb.CHECK_AND_SET, "bank/a").value("5").index(index).build(),
      operation(Verb.DELETE_CHECK_AND_SET, "bank/b").index(index).build(),
    };
    transact(transfer);
    expectStatus(409, () -> transact(operation(Verb.SET, "bank/c").value("30").build(), transfer[1]));
    results = transact(operation(Verb.GET_TREE, "bank/").build());
    expect(List.of(value("bank/a")), results);
    expect(Optional.of("5"), results.getFirst().getValueAsString());

    transact(operation(Verb.DELETE_TREE, "bank/").build(), operation(Verb.UNLOCK, "lock").session(session).build());
    expect(List.of(), otherKeys.getValues("bank/"));
    expectStatus(409, () -> transact(transfer[0]));
  }

  private void checks() throws Exception {
    var agent = one.agentClient();
    Callable<Object> healthy = () -> two.healthClient().getHealthyServiceInstances("shop").getResponse().size();
    Callable<Object> checks = () -> statuses(two.healthClient().getServiceChecks("shop").getResponse());
    register(one, "shop-1");
    await(1, healthy);

    agent.registerCheck(ImmutableCheck.builder().id("disk").name("Disk").serviceId("shop-1").ttl("10m").build());
    await(Map.of("disk", "critical"), checks);
    await(0, healthy);
    agent.passCheck("disk", "half full");
    await(1, healthy);
    HealthCheck check = agent.getChecks().get("disk");
    expect("Disk", check.getName());
    expect(Optional.of("shop-1"), check.getServiceId());
    expect(Optional.of("half full"), check.getOutput());

    agent.failCheck("disk", "full");
    register(one, "shop-1");
    expect("critical", agent.getChecks().get("disk").getStatus());
    await(0, healthy);
    agent.deregisterCheck("disk");
    await(Map.of(), checks);
    await(1, healthy);

    agent.deregister("shop-1");
    expect(false, agent.isRegistered("shop-1"));
    await(0, healthy);
  }

  private void healthCache() throws Exception {
    try (var cache = ServiceHealthCache.newCache(two.healthClient(), "shop", true, Options.BLANK_QUERY_OPTIONS, WATCH_SECONDS)) {
      Callable<Object> ids = () -> sorted(List.copyOf(cache.getMap().keySet()), key -> key.getServiceId());
      cache.start();
      expect(true, cache.awaitInitialized(DEADLINE.toSeconds(), TimeUnit.SECONDS));
      expect(List.of(), ids.call());

      one.agentClient().register(9001, 600L, "shop", "shop-1", List.of("new"), Map.of("zone", "a"));
      register(two, "shop-2");
      await(List.of("shop-2"), ids);
      one.agentClient().pass("shop-1");
      await(List.of("shop-1", "shop-2"), ids);
      two.agentClient().deregister("shop-2");
      await(List.of("shop-1"), ids);

      var instance = cache.getMap().values().iterator().next();
      expect("node-1", instance.getNode().getNode());
      expect(9001, instance.getService().getPort());
      expect(List.of("new"), instance.getService().getTags());
      expect(Map.of("zone", "a"), instance.getService().getMeta());
      one.agentClient().fail("shop-1");
      await(List.of(), ids);
    }
  }

  private void nodes() throws Exception {
    var names = List.of("node-1", "node-2");
    await(names, () -> sorted(one.catalogClient().getNodes().getResponse(), Node::getNode));
    await(names, () -> sorted(one.agentClient().getMembers(), Member::getName));
    expect(List.of(1, 1), one.agentClient().getMembers().stream().map(Member::getStatus).toList());
    expect("node-2", two.agentClient().getAgent().getConfig().getNodeName());
    expect(List.of(one.statusClient().getLeader()), two.statusClient().getPeers());

    register(two, "shop-2");
    await(List.of("shop-2"), () -> List.copyOf(one.catalogClient().getNode("node-2").getResponse().getServices().keySet()));
    expect("127.0.0.1", one.catalogClient().getNode("node-2").getResponse().getNode().getAddress());
    await(Map.of("serfHealth", "passing"), () -> statuses(one.healthClient().getNodeChecks("node-2").getResponse()));
  }

  private static void register(Consul consul, String id) {
    consul.agentClient().register(ImmutableRegistration.builder().name("shop").id(id).port(9000).build());
  }

  private Value value(String key) {
    return otherKeys.getValue(key).orElseThrow();
  }

  private static PutOptions cas(long index) {
    return ImmutablePutOptions.builder().cas(index).build();
  }

  private static ImmutableOperation.Builder operation(Verb verb, String key) {
    return Operation.builder(verb).key(key);
  }

  private List<Value> transact(Operation... operations) {
    return keys.performTransaction(operations).getResponse().results().stream().map(result -> result.get("KV")).toList();
  }

  private static Map<String, String> texts(Map<String, Value> values) {
    var texts = new TreeMap<String, String>();
    values.forEach((key, value) -> texts.put(key, value.getValueAsString().orElseThrow()));
    return texts;
  }

  private static Map<String, String> statuses(List<HealthCheck> checks) {
    var statuses = new TreeMap<String, String>();
    checks.forEach(check -> statuses.put(check.getCheckId(), check.getStatus()));
    return statuses;
  }

  private static <T> List<String> sorted(List<T> items, Function<T, String> name) {
    return items.stream().map(name).sorted().toList();
  }

  private static void expect(Object expected, Object actual) {
    if (!Objects.equals(expected, actual)) {
      throw new AssertionError("expected " + expected + ", but got " + actual);
    }
  }

  private static void expectStatus(int status, Runnable request) {
    try {
      request.run();
    } catch (ConsulException error) {
      expect(status, error.getCode());
      return;
    }
    throw new AssertionError("expected status " + status + ", but the request succeeded");
  }

  private static void await(Object expected, Callable<Object> attempt) throws Exception {
    var deadline = Instant.now().plus(DEADLINE);
    Object actual = attempt.call();
    while (!expected.equals(actual) && Instant.now().isBefore(deadline)) {
      Thread.sleep(100);
      actual = attempt.call();
    }
    expect(expected, actual);
  }
}
