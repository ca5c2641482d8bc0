package io.tenure.spring.actuator;

import io.tenure.Metric;
import io.tenure.Tenure;
import io.tenure.TenureException;
import java.util.Map;

/** The health of a client, for both versions of Boot. It is up if the cluster has a quorum, and accepts the login. */
record HealthReport(String status, Map<String, Object> details) {
    /** Boot's annotation for this condition is in a different package in each version. */
    static final String IS_ENABLED = "${management.health.tenure.enabled:${management.health.defaults.enabled:true}}";

    static HealthReport of(Tenure tenure) {
        try {
            return new HealthReport("UP", Map.of("endpoint", tenure.ping(), "locksHeld", tenure.metric(Metric.LOCKS_HELD),
                    "leasesAtRisk", tenure.metric(Metric.LEASES_AT_RISK)));
        } catch (TenureException e) {
            return new HealthReport("DOWN", Map.of("error", e.toString()));
        }
    }
}
