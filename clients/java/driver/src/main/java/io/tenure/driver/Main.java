package io.tenure.driver;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;

import io.tenure.Tenure;
import io.tenure.TenureBuilder;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;

/** Reads the flags and the commands. */
public final class Main {
    private Main() {}

    /** Runs until the input ends. */
    public static void main(String[] arguments) {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        Driver driver = new Driver(connect(arguments));
        // The input can end while a command waits.
        Executor commands = Executors.newSingleThreadExecutor();
        new BufferedReader(new InputStreamReader(System.in, UTF_8)).lines()
                .forEach(line -> commands.execute(() -> driver.answer(new Command(line)).print()));
        System.exit(0);
    }

    private static Tenure connect(String[] arguments) {
        Map<String, String> flags = new HashMap<>();
        for (int i = 0; i < arguments.length; i += 2) {
            flags.put(arguments[i], arguments[i + 1]);
        }
        TenureBuilder builder = Tenure.builder().endpoints(requireNonNull(flags.get("--endpoints"), "--endpoints is missing"));
        if (flags.containsKey("--cacert")) {
            builder.trust(Path.of(flags.get("--cacert")));
        }
        if (flags.containsKey("--cert")) {
            builder.identity(Path.of(flags.get("--cert")), Path.of(requireNonNull(flags.get("--key"), "--key is missing")));
        }
        if (flags.containsKey("--user")) {
            builder.login(flags.get("--user"), requireNonNull(flags.get("--password"), "--password is missing"));
        }
        if (flags.containsKey("--close-timeout-ms")) {
            builder.closeTimeout(Duration.ofMillis(Long.parseLong(flags.get("--close-timeout-ms"))));
        }
        return builder.releaseOnExit(flags.containsKey("--release-on-exit")).build();
    }
}
