package io.tenure.internal.runtime;

import java.io.IOException;
import java.net.InetAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;

/** The names by which people recognize this program in the lease table, in {@code tenure top} and in the logs of servers. */
public final class Program {
    private Program() {}

    /** Returns the name of the main class or jar, in ASCII. */
    public static String name() {
        String main = System.getProperty("sun.java.command", "java").split(" ", 2)[0].replaceFirst(".*[/\\\\]", "");
        String name = main.matches(".*\\.(jar|war|java)") ? main.substring(0, main.lastIndexOf('.')) : main.replaceFirst(".*\\.", "");
        return name.substring(0, Math.min(name.length(), 48)).replaceAll("[^!-~]", "_");
    }

    public static String nameAtHost() {
        return name() + "@" + host();
    }

    public static String host() {
        try {
            // The portable way asks the DNS, which can take seconds.
            Path file = Paths.get("/proc/sys/kernel/hostname");
            return Files.isReadable(file) ? String.join("", Files.readAllLines(file)) : InetAddress.getLocalHost().getHostName();
        } catch (IOException e) {
            return "localhost";
        }
    }
}
