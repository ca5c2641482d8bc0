package io.tenure.support;

import static io.tenure.support.Waiting.TIMEOUT;

import io.tenure.Tenure;
import io.tenure.TenureBuilder;
import io.tenure.testing.TenureServer;
import java.util.stream.Stream;

/** Enables authentication on a test server, with root and one limited user. */
public final class Auth {
    /** The name of the limited user, and of its role. */
    public static final String USER = "app";
    /** The password of both users. */
    public static final String PASSWORD = "test-password";

    private Auth() {}

    /** Lets the limited user read and write only the keys with these prefixes. */
    public static void enable(TenureServer server, String... prefixes) {
        server.run("role", "add", USER);
        for (String prefix : prefixes) {
            server.run("role", "grant-permission", USER, "readwrite", prefix, "--prefix");
        }
        server.run("user", "add", USER + ":" + PASSWORD, "--role", USER);
        server.run("user", "add", "root:" + PASSWORD);
        server.run("auth", "enable");
    }

    /** Configures a client of the limited user. */
    public static TenureBuilder user(TenureServer server) {
        return Tenure.builder().endpoints(server.endpoint()).login(USER, PASSWORD).requestTimeout(TIMEOUT);
    }

    /** Configures a client that may do everything. */
    public static TenureBuilder root(TenureServer server) {
        return user(server).login("root", PASSWORD);
    }

    /** Runs a command of the program as root, and returns its output. */
    public static String runAsRoot(TenureServer server, String... arguments) {
        return server.run(Stream.concat(Stream.of("--user=root:" + PASSWORD), Stream.of(arguments)).toArray(String[]::new));
    }
}
