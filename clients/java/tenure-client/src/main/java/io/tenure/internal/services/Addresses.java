package io.tenure.internal.services;

import io.tenure.internal.recipes.Names;
import io.tenure.internal.runtime.Arguments;

/** Checks and joins hosts and ports. */
public final class Addresses {
    static final int PORT_MAX = 65_535;

    private static final int HOST_BYTES_MAX = 1024;

    private Addresses() {}

    public static void checkHost(String host) {
        Names.last("address", host, HOST_BYTES_MAX);
    }

    public static void checkPort(int port) {
        Arguments.require(port >= 1 && port <= PORT_MAX, "the port must be from 1 to " + PORT_MAX + ", not " + port);
    }

    static String endpoint(String host, int port) {
        if (port == 0) {
            return host;
        }
        return (host.contains(":") && !host.startsWith("[") ? "[" + host + "]" : host) + ":" + port;
    }
}
