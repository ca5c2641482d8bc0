// Creates a cluster of Apache Helix, and runs all its participants, for clients/scenarios/bench_pools.py. The controller is another process.
//
//   Participants ZOOKEEPER CLUSTER PARTITION_COUNT PARTICIPANT_COUNT
//
// It reads commands and prints events like a driver of clients/scenarios/README.md. A partition is a slot, and its work runs while it is
// ONLINE. Commands and events have the participant's number in `worker`.

package tenure;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.IntStream;
import org.apache.helix.HelixManager;
import org.apache.helix.HelixManagerFactory;
import org.apache.helix.InstanceType;
import org.apache.helix.NotificationContext;
import org.apache.helix.manager.zk.ZKHelixAdmin;
import org.apache.helix.model.IdealState.RebalanceMode;
import org.apache.helix.model.InstanceConfig;
import org.apache.helix.model.Message;
import org.apache.helix.model.OnlineOfflineSMD;
import org.apache.helix.participant.statemachine.StateModel;
import org.apache.helix.participant.statemachine.StateModelFactory;

public final class Participants {
  private static final String RESOURCE = "slots";
  private static final long BOOTTIME_OFFSET_NS = Long.parseLong(System.getenv("BOOTTIME_OFFSET_NS"));
  private static final ObjectMapper JSON = new ObjectMapper();

  private final String zookeeper;
  private final String cluster;
  private final Map<Integer, HelixManager> managers = new ConcurrentHashMap<>();

  private Participants(String zookeeper, String cluster) {
    this.zookeeper = zookeeper;
    this.cluster = cluster;
  }

  public static void main(String[] args) {
    // Helix's threads would keep the JVM running.
    try {
      new Participants(args[0], args[1]).serve(Integer.parseInt(args[2]), Integer.parseInt(args[3]));
      System.exit(0);
    } catch (Exception e) {
      e.printStackTrace();
      System.exit(1);
    }
  }

  private void serve(int partitionCount, int participantCount) throws Exception {
    for (String line; (line = IO.readln()) != null; ) {
      var command = JSON.readTree(line);
      int worker = command.path("worker").asInt();
      switch (command.path("op").asText()) {
        case "create" -> create(partitionCount, participantCount);
        case "join_all" -> joinAll(participantCount);
        case "prepare" -> managers.put(worker, newManager(worker));
        case "join" -> managers.get(worker).connect();
        case "leave" -> managers.remove(worker).disconnect();
        default -> throw new IllegalArgumentException("unknown command: " + line);
      }
      print(Map.of("event", "ok"));
    }
  }

  /** The resource has the default rebalancer, and no throttles or delays. */
  private void create(int partitionCount, int participantCount) {
    var admin = new ZKHelixAdmin.Builder().setZkAddress(zookeeper).build();
    admin.addCluster(cluster);
    admin.addStateModelDef(cluster, OnlineOfflineSMD.name, OnlineOfflineSMD.build());
    for (int worker = 0; worker < participantCount; worker++) {
      admin.addInstance(cluster, InstanceConfig.toInstanceConfig(instanceName(worker)));
    }
    admin.addResource(cluster, RESOURCE, partitionCount, OnlineOfflineSMD.name, RebalanceMode.FULL_AUTO.name());
    admin.rebalance(cluster, RESOURCE, 1);
    admin.close();
  }

  private void joinAll(int participantCount) throws Exception {
    var joins = IntStream.range(0, participantCount).<Callable<Void>>mapToObj(worker -> () -> {
      managers.put(worker, newManager(worker));
      managers.get(worker).connect();
      return null;
    });
    try (var threads = Executors.newCachedThreadPool()) {
      for (var join : threads.invokeAll(joins.toList())) {
        join.get();
      }
    }
  }

  private HelixManager newManager(int worker) {
    var manager = HelixManagerFactory.getZKHelixManager(cluster, instanceName(worker), InstanceType.PARTICIPANT, zookeeper);
    manager.getStateMachineEngine().registerStateModelFactory(OnlineOfflineSMD.name, new StateModelFactory<Partition>() {
      @Override
      public Partition createNewStateModel(String resource, String partition) {
        return new Partition(worker, Integer.parseInt(partition.substring(resource.length() + 1)));
      }
    });
    return manager;
  }

  /** Helix expects a host and a port, but never connects to them. */
  private static String instanceName(int worker) {
    return "localhost_" + (10_000 + worker);
  }

  private static void print(Map<String, Object> event) {
    IO.println(JSON.valueToTree(event));
  }

  /** Helix finds the transitions by their names. */
  public static final class Partition extends StateModel {
    private static final AtomicLong LAST_TOKEN = new AtomicLong();

    private final int worker;
    private final int slot;
    // Helix has no fencing tokens. This one only pairs the start of a work with its end, and is 0 while none runs.
    private long token;

    private Partition(int worker, int slot) {
      this.worker = worker;
      this.slot = slot;
    }

    public synchronized void onBecomeOnlineFromOffline(Message message, NotificationContext context) {
      token = LAST_TOKEN.incrementAndGet();
      report("slot_started");
    }

    public void onBecomeOfflineFromOnline(Message message, NotificationContext context) {
      reset();
    }

    public void onBecomeDroppedFromOffline(Message message, NotificationContext context) {}

    /** Helix calls this when the participant disconnects. */
    @Override
    public synchronized void reset() {
      if (token != 0) {
        report("slot_ended");
        token = 0;
      }
    }

    private void report(String event) {
      long now = System.nanoTime() + BOOTTIME_OFFSET_NS;
      print(Map.of("event", event, "worker", worker, "slot", slot, "token", token, "at_ns", now));
    }
  }
}
