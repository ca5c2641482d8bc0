package io.tenure.internal.net;

import io.tenure.InvalidArgumentException;
import io.tenure.internal.runtime.Arguments;
import java.nio.file.Paths;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.jspecify.annotations.Nullable;

/** The settings in environment variables. They may lead to a real cluster, so they are refused while a test server runs. */
public final class Environment {
    /** The endpoints of the running test servers. */
    public static final Set<String> TEST_SERVERS = ConcurrentHashMap.newKeySet();

    /** The endpoint of a test server that replaces {@code TENURE_ENDPOINTS}. */
    public static volatile @Nullable String testDefault;

    private Environment() {}

    /** Returns the endpoints for a program that has set none. As for the commands, the files for TLS do not apply to http://. */
    public static List<Endpoint> endpoints(Tls.Sources own) {
        String test = testDefault;
        String list = test != null ? test : get("ENDPOINTS");
        return Endpoint.parseAll(list, own.isSet() || list.contains("http://") ? own : tls());
    }

    private static Tls.Sources tls() {
        Tls.Sources tls = new Tls.Sources();
        if (!get("CACERT").isEmpty()) {
            tls.trust(Paths.get(get("CACERT")));
        }
        Arguments.require(get("CERT").isEmpty() == get("CERT_KEY").isEmpty(), "set both TENURE_CERT and TENURE_CERT_KEY, or neither");
        if (!get("CERT").isEmpty()) {
            tls.identity(Paths.get(get("CERT")), Paths.get(get("CERT_KEY")));
        }
        return tls;
    }

    /** Returns why no call may go to this endpoint now, or null. Spring Boot passes the variable on as if the program had set it. */
    static @Nullable InvalidArgumentException refusal(Endpoint endpoint) {
        if (TEST_SERVERS.isEmpty() || !Endpoint.split(get("ENDPOINTS")).contains(endpoint.text)) {
            return null;
        }
        return new InvalidArgumentException("a test server runs, but this client uses " + endpoint + " from TENURE_ENDPOINTS, which may be "
                + "a real cluster; use TenureServer.client(), or build the client after useAsDefault()");
    }

    /** A file of variables may add quotes and spaces. */
    static boolean allowsSpreading() {
        return !get("SPREAD").matches("(?i)\\W*(0|f|false|no|off)\\W*");
    }

    private static String get(String name) {
        return System.getenv().getOrDefault("TENURE_" + name, "");
    }
}
