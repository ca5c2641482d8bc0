package io.tenure.internal.services;

import static io.tenure.internal.runtime.Clock.SECOND;
import static io.tenure.services.Instance.State.HEALTHY;
import static io.tenure.services.Instance.State.LATE;
import static java.util.Objects.requireNonNull;
import static java.util.stream.Collectors.joining;
import static java.util.stream.Collectors.toList;
import static org.assertj.core.api.Assertions.assertThat;

import io.tenure.services.Health;
import io.tenure.services.Instance;
import java.lang.reflect.Proxy;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.junit.jupiter.api.Test;

/** Tests the recovery of a list of instances with given times. The shared scenarios test it with a real outage. */
class RecoveryTest {
    private final Recovery recovery = new Recovery();
    private final Set<String> inMaintenance = new HashSet<>();
    private List<Instance> healthy = new ArrayList<>();

    @Test
    void itLastsAsLongAsItsOutageButAtMost15Seconds() {
        for (long age : new long[] {12, 60}) {
            long start = 100 * age;
            long end = start + Math.min(age, 15);
            step(start - age, 0, passing("a", HEALTHY), passing("b", HEALTHY));
            assertThat(step(start, age, passing("b", LATE))).isEqualTo("a HEALTHY, b HEALTHY");
            assertThat(step(end - 1, 0, passing("b", LATE))).isEqualTo("a HEALTHY, b HEALTHY");
            assertThat(step(end, 0, passing("b", LATE))).isEqualTo("b LATE");
        }
    }

    @Test
    void noInstanceIsKeptWithoutAnOutage() {
        step(100, 0, passing("a", HEALTHY));
        assertThat(step(109, 9)).isEmpty();
    }

    @Test
    void failedChecksAndMaintenanceCountAtOnce() {
        step(40, 0, passing("a", HEALTHY), passing("b", HEALTHY), passing("c", LATE));
        inMaintenance.add("b");
        assertThat(step(100, 60, instance("a", LATE, Health.critical("no disk")))).isEqualTo("a LATE");
        inMaintenance.clear();
        assertThat(step(101, 0)).isEmpty();
    }

    @Test
    void aFlappingLinkKeepsAnInstanceForAtMost30Seconds() {
        step(40, 0, passing("a", HEALTHY));
        assertThat(step(100, 60)).isEqualTo("a HEALTHY");
        assertThat(step(129, 29)).isEqualTo("a HEALTHY");
        assertThat(step(130, 30)).isEmpty();
    }

    private String step(long seconds, long ageSeconds, Instance... listed) {
        recovery.lookForOutage(ageSeconds * SECOND, seconds * SECOND);
        List<Instance> shown = recovery.restore(healthy, Arrays.asList(listed), one -> inMaintenance.contains(one.id()), seconds * SECOND);
        healthy = shown.stream().filter(one -> one.state() == HEALTHY).collect(toList());
        return shown.stream().map(one -> one.id() + " " + one.state()).collect(joining(", "));
    }

    private static Instance passing(String id, Instance.State state) {
        return instance(id, state, Health.passing(""));
    }

    /** A real instance needs classes that the shaded jar hides. */
    private static Instance instance(String id, Instance.State state, Health health) {
        Map<String, Object> results = new HashMap<>();
        results.put("service", "web");
        results.put("id", id);
        results.put("state", state);
        results.put("health", health);
        return (Instance) Proxy.newProxyInstance(Instance.class.getClassLoader(), new Class<?>[] {Instance.class},
                (proxy, method, arguments) -> requireNonNull(results.get(method.getName())));
    }
}
