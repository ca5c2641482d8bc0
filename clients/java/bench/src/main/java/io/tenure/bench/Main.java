package io.tenure.bench;

import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.function.Function;

/** Starts the servers, runs the workloads, and prints the table. */
public final class Main {
    private Main() {}

    /** The first argument is an empty directory for the data of the servers. Options follow. */
    public static void main(String[] arguments) throws Exception {
        Processes.exitOnErrors();
        Runtime.getRuntime().addShutdownHook(new Thread(Processes::killChildren));
        Options options;
        try {
            options = new Options(List.of(arguments).subList(1, arguments.length));
        } catch (IllegalArgumentException e) {
            System.err.println("error: " + e.getMessage() + ". See --help.");
            System.exit(2);
            return;
        }
        System.out.print(measure(options, Path.of(arguments[0])).markdown());
        System.exit(0);
    }

    private static Table measure(Options options, Path directory) throws Exception {
        Map<Server, String> started = new HashMap<>();
        Function<Server, String> addresses = wanted -> started.computeIfAbsent(wanted, server -> server.start(directory));
        return options.measuresCaches ? new CacheSuite(options, addresses).measure() : measureLocks(options, addresses);
    }

    private static Table measureLocks(Options options, Function<Server, String> servers) throws Exception {
        Map<Library, String> addresses = new TreeMap<>();
        for (Library library : options.libraries) {
            addresses.put(library, servers.apply(library.server));
        }
        Table table = new Table(options.libraries);
        Rates rates = new Rates(options, addresses, table);
        for (Options.Workload workload : options.workloads) {
            switch (workload) {
                case UNCONTENDED -> rates.measure("uncontended", 1, 1);
                case CONTENDED -> rates.measure("16 contenders, 16 clients", 16, 16);
                case SHARED -> rates.measure("16 contenders, 1 client", 16, 1);
                case HELD -> Footprints.measure(options.holdTime, addresses, table);
            }
        }
        return table;
    }
}
