package io.tenure.support;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.util.Collections;
import java.util.concurrent.TimeUnit;

/** Runs a main class in a new JVM, for tests of its start, its end, or what all its threads share. */
public final class Jvm {
    private Jvm() {}

    /** Returns the output and the errors. The test fails unless the JVM exits by itself with 0. */
    public static String run(Class<?> main, String... arguments) throws IOException, InterruptedException {
        return run(command(main, arguments));
    }

    /** Like {@link #run(Class, String...)}, for any command. */
    public static String run(ProcessBuilder command) throws IOException, InterruptedException {
        Path file = Files.createTempFile("tenure-test", ".log");
        Process process = command.redirectErrorStream(true).redirectOutput(file.toFile()).start();
        try {
            boolean hasExited = process.waitFor(3, TimeUnit.MINUTES);
            String output = new String(Files.readAllBytes(file), UTF_8);
            assertThat(hasExited).as("the exit after this output:%n%s", output).isTrue();
            assertThat(process.exitValue()).as("the exit code after this output:%n%s", output).isZero();
            return output;
        } finally {
            process.destroyForcibly();
            Files.delete(file);
        }
    }

    /** Returns a command with the class path of the tests, and without the endpoints of a real cluster. */
    public static ProcessBuilder command(Class<?> main, String... arguments) {
        ProcessBuilder builder = new ProcessBuilder(Paths.get(System.getProperty("java.home"), "bin", "java").toString(),
                "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", System.getProperty("java.class.path"), main.getName());
        Collections.addAll(builder.command(), arguments);
        builder.environment().remove("TENURE_ENDPOINTS");
        return builder;
    }
}
