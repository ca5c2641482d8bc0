package io.tenure.internal.services;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.tenure.internal.runtime.Arguments;
import io.tenure.services.Health;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;

/** Tests the exit code of a program. An interrupt kills it. */
public final class CommandProbe implements Callable<Health> {
    /** Reading a pipe cannot be interrupted, and background processes may keep it open. So the probe polls. */
    private static final long POLL_MILLIS = 20;

    private final List<String> command = new ArrayList<>();

    public CommandProbe(String... words) {
        for (String word : Arguments.present("command", words)) {
            Arguments.require(Arguments.present("argument", word).indexOf(0) < 0, "a command must not have a zero character");
            command.add(word);
        }
        Arguments.require(!command.isEmpty() && !command.get(0).isEmpty(), "a command check needs the name of a program");
    }

    @Override
    public Health call() throws IOException, InterruptedException {
        Process process = new ProcessBuilder(command).redirectErrorStream(true).start();
        try {
            process.getOutputStream().close();
            String output = readUntilExit(process);
            return process.exitValue() == 0 ? Health.passing(output)
                    : Health.critical("exit status: " + process.exitValue() + "\n" + output);
        } finally {
            kill(process);
        }
    }

    /** Reads everything, so that the command does not block, but keeps only the first part. */
    private static String readUntilExit(Process process) throws IOException, InterruptedException {
        InputStream pipe = process.getInputStream();
        ByteArrayOutputStream output = new ByteArrayOutputStream();
        byte[] chunk = new byte[Output.BYTES_MAX];
        while (!Thread.interrupted()) {
            boolean hasExited = !process.isAlive();
            int count = pipe.read(chunk, 0, Math.min(pipe.available(), chunk.length));
            boolean isFull = output.size() > Output.BYTES_MAX;
            if (hasExited && (count <= 0 || isFull)) {
                return new String(output.toByteArray(), UTF_8);
            } else if (count <= 0) {
                process.waitFor(POLL_MILLIS, TimeUnit.MILLISECONDS);
            } else if (!isFull) {
                output.write(chunk, 0, count);
            }
        }
        throw new InterruptedException();
    }

    /** Also closes the pipes. */
    private static void kill(Process process) {
        try {
            if (process.isAlive()) {
                Object[] descendants = ((java.util.stream.Stream<?>) Process.class.getMethod("descendants").invoke(process)).toArray();
                // A shell would start its next command if its child ended first.
                process.destroyForcibly();
                for (Object descendant : descendants) {
                    Class.forName("java.lang.ProcessHandle").getMethod("destroyForcibly").invoke(descendant);
                }
            }
        } catch (ReflectiveOperationException e) {
            // Java 8 cannot find descendants.
        } finally {
            process.destroyForcibly();
        }
    }
}
