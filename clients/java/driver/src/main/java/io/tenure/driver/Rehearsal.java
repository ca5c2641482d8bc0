package io.tenure.driver;

import io.tenure.Tenure;
import io.tenure.testing.TenureServer;
import java.time.Duration;

/** Runs common commands once. The JVM can then archive the loaded classes, with which each driver starts faster. */
public final class Rehearsal {
    private static final String COMMANDS = """
            {"op": "session", "ttl_ms": 120000, "holder": "rehearsal"}
            {"op": "watch", "prefix": "keys/"}
            {"op": "lock", "name": "lock", "timeout_ms": 60000}
            {"op": "put", "name": "lock", "key": "keys/a", "value": "1"}
            {"op": "cache", "prefix": "keys/", "max_age_ms": 60000}
            {"op": "cached", "key": "keys/a"}
            {"op": "unlock", "name": "lock"}
            {"op": "lock", "name": "lock", "shared": true}
            {"op": "lock", "name": "lock", "shared": true}
            {"op": "observe", "name": "election"}
            {"op": "campaign", "name": "election", "value": "rehearsal"}
            {"op": "grant", "count": 1, "ttl_ms": 120000, "resource": "resource"}
            {"op": "close"}
            """;

    private Rehearsal() {}

    /** Starts its own server. */
    public static void main(String[] arguments) throws InterruptedException {
        try (TenureServer server = TenureServer.start();
                Tenure tenure = Tenure.builder().endpoints(server.endpoint()).requestTimeout(Duration.ofMinutes(1)).build()) {
            Driver driver = new Driver(tenure);
            for (String line : COMMANDS.lines().toList()) {
                driver.run(new Command(line)).print();
            }
        }
    }
}
