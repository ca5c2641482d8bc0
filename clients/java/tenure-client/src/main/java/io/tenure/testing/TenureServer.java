package io.tenure.testing;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.tenure.Tenure;
import io.tenure.TenureException;
import io.tenure.internal.net.Environment;
import io.tenure.internal.runtime.Futures;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A cluster of one member, on a free port of 127.0.0.1. It starts empty, and never outlives the JVM. It needs a POSIX shell, and the
 * program {@code tenure} on the PATH or in the variable {@code TENURE_BIN}.
 *
 * <p>While it runs, the clients of this JVM refuse calls to the endpoints in {@code TENURE_ENDPOINTS}, which may be a real cluster.
 */
public final class TenureServer implements AutoCloseable {
    /** Passes signals to the server. It kills the server and deletes its data when its input ends, also if the JVM is killed. */
    private static final String SUPERVISOR = "trap '' HUP INT QUIT TERM PIPE; dir=$(mktemp -d) || exit;"
            + " \"$@\" --data-dir \"$dir\" </dev/null >&2 &"
            + " exec 2>/dev/null; while read -r signal; do kill -s \"$signal\" $!;"
            // A process still answers until one of its threads has handled the signal.
            + " while [ $signal = STOP ] && ps -o stat= -p $! | grep -q '^ *[RSDIU]'; do :; done;"
            + " echo; done; kill -9 $!; wait; rm -rf \"$dir\"";
    private static final Pattern URL = Pattern.compile("\"url\":\"([^\"]+)\"");
    /** It is generous, because machines that run tests are often busy. */
    private static final long TIMEOUT_SECONDS = 60;

    private final Process supervisor;
    private final String endpoint;

    private TenureServer(Process supervisor, String endpoint) {
        this.supervisor = supervisor;
        this.endpoint = endpoint;
        Environment.TEST_SERVERS.add(endpoint);
    }

    /** Starts a server, and waits until it is ready. The flags go to {@code tenure serve}. */
    public static TenureServer start(String... flags) {
        List<String> command = new ArrayList<>(Arrays.asList("/bin/sh", "-c", SUPERVISOR, "sh", program(), "serve",
                "--listen-client-urls=http://127.0.0.1:0", "--listen-peer-urls=", "--unsafe-no-fsync", "--wal-segment-bytes=8388608",
                "--wal-spare-segments=0", "--ballast-bytes=0", "--bcrypt-cost=4"));
        Collections.addAll(command, flags);
        Collections.addAll(command, "--log-format=json", "--log-level=info", "--log-outputs=stderr");
        Process supervisor = launch(command, "");
        StringBuilder log = new StringBuilder();
        CompletableFuture<String> ready = new CompletableFuture<>();
        readLines(supervisor.getErrorStream(), line -> {
            Matcher url = URL.matcher(line);
            if (line.contains("ready to serve client requests") && url.find()) {
                ready.complete(url.group(1));
            } else if (!ready.isDone()) {
                log.append(line).append('\n');
            }
        }).thenRun(() -> ready.completeExceptionally(new TenureException(
                "the server did not start; check its flags, and that tenure is on the PATH or in TENURE_BIN:\n" + log)));
        try {
            return new TenureServer(supervisor, await(ready));
        } catch (TenureException e) {
            stop(supervisor);
            throw e;
        }
    }

    /** Returns the URL for clients. */
    public String endpoint() {
        return endpoint;
    }

    /**
     * Makes this server the default of clients that this JVM builds from now on, instead of {@code TENURE_ENDPOINTS}. For Spring
     * Boot, it also sets the system property {@code tenure.endpoints}. The default stays after {@link #close}, so that a late client
     * fails instead of reaching a real cluster. Child processes keep their endpoints. Returns this server.
     */
    public TenureServer useAsDefault() {
        Environment.testDefault = endpoint;
        System.setProperty("tenure.endpoints", endpoint);
        return this;
    }

    /** Returns a new client, which the caller must close. */
    public Tenure client() {
        return Tenure.builder().endpoints(endpoint).build();
    }

    /**
     * Runs the program {@code tenure} with this server as its endpoint, and returns the output.
     *
     * @throws TenureException if the command fails
     */
    public String run(String... arguments) {
        List<String> command = new ArrayList<>(Collections.singleton(program()));
        Collections.addAll(command, arguments);
        Process process = launch(command, endpoint);
        StringBuilder output = new StringBuilder();
        StringBuilder errors = new StringBuilder();
        CompletableFuture<Void> read = CompletableFuture.allOf(
                readLines(process.getInputStream(), line -> output.append(line).append('\n')),
                readLines(process.getErrorStream(), line -> errors.append(line).append('\n')));
        int code = stop(process);
        await(read);
        if (code != 0) {
            throw new TenureException("tenure " + String.join(" ", arguments) + " has exited with " + code + ":\n" + errors);
        }
        return output.toString();
    }

    /** Makes the server hang. Its connections stay open. */
    public void pause() {
        signal("STOP");
    }

    /** Ends a {@link #pause}. */
    public void resume() {
        signal("CONT");
    }

    private void signal(String name) {
        try {
            supervisor.getOutputStream().write((name + "\n").getBytes(UTF_8));
            supervisor.getOutputStream().flush();
            if (supervisor.getInputStream().read() < 0) {
                throw new IOException("the supervisor has exited");
            }
        } catch (IOException e) {
            throw new TenureException("the server is closed", e);
        }
    }

    /** Kills the server, and deletes its data. Further calls do nothing. */
    @Override
    public void close() {
        stop(supervisor);
        Environment.TEST_SERVERS.remove(endpoint);
    }

    private static String program() {
        return System.getenv().getOrDefault("TENURE_BIN", "tenure");
    }

    private static Process launch(List<String> command, String endpoint) {
        ProcessBuilder builder = new ProcessBuilder(command);
        // These settings are for real clusters.
        builder.environment().keySet().removeIf(name -> name.matches("(TENURE|ETCD|ETCDCTL)_.*"));
        if (!endpoint.isEmpty()) {
            builder.environment().put("TENURE_ENDPOINTS", endpoint);
        }
        try {
            return builder.start();
        } catch (IOException e) {
            throw new TenureException("cannot run " + command.get(0), e);
        }
    }

    /** Ends the input of a process, and returns its exit code. */
    private static int stop(Process process) {
        boolean wasInterrupted = Thread.interrupted();
        try {
            process.getOutputStream().close();
            return process.waitFor(TIMEOUT_SECONDS, TimeUnit.SECONDS) ? process.exitValue() : process.destroyForcibly().waitFor();
        } catch (IOException | InterruptedException e) {
            wasInterrupted |= e instanceof InterruptedException;
            throw new TenureException("cannot wait for the program tenure", e);
        } finally {
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    private static CompletableFuture<Void> readLines(InputStream stream, Consumer<String> consumer) {
        BufferedReader input = new BufferedReader(new InputStreamReader(stream, UTF_8));
        return CompletableFuture.runAsync(() -> input.lines().forEach(consumer), task -> {
            Thread reader = new Thread(task, "test-server-output");
            reader.setDaemon(true);
            reader.start();
        });
    }

    private static <T> T await(CompletableFuture<T> future) {
        try {
            return future.get(TIMEOUT_SECONDS, TimeUnit.SECONDS);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw new TenureException("interrupted while waiting for the program tenure", e);
        } catch (TimeoutException e) {
            throw new TenureException("the program tenure has not answered within " + TIMEOUT_SECONDS + " s", e);
        } catch (ExecutionException e) {
            throw Futures.unwrap(e);
        }
    }
}
