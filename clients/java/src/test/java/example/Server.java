// A real server for tests, and the commands of the `tenure` program. TENURE_BIN names the program.
package example;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;

final class Server implements AutoCloseable {
    static final String PROGRAM = System.getenv().getOrDefault("TENURE_BIN", "tenure");
    /** Longer than any stall of a busy machine. */
    static final Duration LONG = Duration.ofSeconds(60);

    final String url;
    final List<String> clientFlags = new ArrayList<>();
    private final Process process;

    static Server start(Path data) throws Exception {
        return new Server(data, "http", "--listen-peer-urls=").ready();
    }

    Server(Path data, String scheme, String... flags) throws IOException {
        url = scheme + "://127.0.0.1:" + freePort();
        List<String> command = new ArrayList<>(List.of(PROGRAM, "serve", "--data-dir", data.toString(), "--listen-client-urls", url,
            "--advertise-client-urls", url, "--log-level", "error", "--wal-segment-bytes", "8388608", "--wal-spare-segments", "0",
            "--ballast-bytes", "0"));
        command.addAll(List.of(flags));
        process = new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT).start();
        Runtime.getRuntime().addShutdownHook(new Thread(process::destroyForcibly));
    }

    Server ready() throws Exception {
        await(() -> {
            if (!process.isAlive()) {
                throw new IllegalStateException("the server exited with code " + process.exitValue());
            }
            return spawn("put", "ready", "yes").waitFor() == 0;
        });
        return this;
    }

    Cluster connect() {
        return Cluster.at(url).timeout(LONG).build();
    }

    Process spawn(String... arguments) throws IOException {
        List<String> command = new ArrayList<>(List.of(PROGRAM, "--endpoints", url, "--command-timeout", "60s", "--dial-timeout", "60s"));
        command.addAll(clientFlags);
        command.addAll(List.of(arguments));
        return new ProcessBuilder(command).redirectErrorStream(true).start();
    }

    String run(String... arguments) throws Exception {
        return output(spawn(arguments));
    }

    void signal(String name) throws Exception {
        output(new ProcessBuilder("sh", "-c", "kill -" + name + " " + process.pid()).start());
    }

    @Override
    public void close() {
        process.destroyForcibly().onExit().join();
    }

    static String output(Process process) throws Exception {
        String text = new String(process.getInputStream().readAllBytes(), UTF_8);
        assertEquals(0, process.waitFor(), text);
        return text;
    }

    /** The time limit of the test ends it. */
    static void await(Callable<Boolean> condition) throws Exception {
        while (!condition.call()) {
            Thread.sleep(20);
        }
    }

    private static int nextPort = 20000 + (int) (ProcessHandle.current().pid() % 100) * 100;

    /** Below the ephemeral range, so that no outgoing connection takes it before the server does. */
    static synchronized int freePort() {
        while (true) {
            try (ServerSocket socket = new ServerSocket(nextPort++, 1, InetAddress.getLoopbackAddress())) {
                return socket.getLocalPort();
            } catch (IOException taken) {
                continue;
            }
        }
    }
}
