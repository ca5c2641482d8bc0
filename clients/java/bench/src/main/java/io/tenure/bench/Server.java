package io.tenure.bench;

import java.io.IOException;
import java.net.ConnectException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.apache.zookeeper.server.ZooKeeperServerMain;

/** The servers. Each is one process that fsyncs a write before it answers. */
enum Server {
    TENURE, ZOOKEEPER, REDIS;

    private static final String HOST = "127.0.0.1";
    private static final Duration TIMEOUT = Duration.ofMinutes(1);

    /** Returns the address as soon as the server listens. */
    String start(Path parent) {
        try {
            Path directory = Files.createDirectory(parent.resolve(name()));
            Path log = directory.resolve("log");
            int port = freePort();
            ProcessBuilder builder = command(directory, port).redirectErrorStream(true).redirectOutput(log.toFile());
            // These settings are for real clusters.
            builder.environment().keySet().removeIf(variable -> variable.matches("(TENURE|ETCD)_.*"));
            Process process = builder.start();
            long started = System.nanoTime();
            while (!listens(port)) {
                if (process.waitFor(50, TimeUnit.MILLISECONDS) || System.nanoTime() - started > TIMEOUT.toNanos()) {
                    throw new IOException(Files.readString(log));
                }
            }
            return HOST + ":" + port;
        } catch (IOException | InterruptedException e) {
            throw new IllegalStateException(this + " did not start", e);
        }
    }

    private ProcessBuilder command(Path directory, int port) throws IOException {
        return switch (this) {
            case TENURE -> new ProcessBuilder(System.getenv().getOrDefault("TENURE_BIN", "tenure"), "serve",
                    "--data-dir=" + directory.resolve("data"), "--listen-client-urls=http://" + HOST + ":" + port, "--listen-peer-urls=");
            case ZOOKEEPER -> {
                List<String> settings = List.of("dataDir=" + directory, "clientPortAddress=" + HOST, "clientPort=" + port,
                        "admin.enableServer=false");
                yield Processes.java(ZooKeeperServerMain.class, Files.write(directory.resolve("zoo.cfg"), settings).toString());
            }
            case REDIS -> new ProcessBuilder("redis-server", "--dir", directory.toString(), "--bind", HOST, "--port", String.valueOf(port),
                    "--appendonly", "yes", "--appendfsync", "always", "--save", "");
        };
    }

    private static int freePort() throws IOException {
        try (ServerSocket socket = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            return socket.getLocalPort();
        }
    }

    private static boolean listens(int port) throws IOException {
        try (Socket socket = new Socket(InetAddress.getLoopbackAddress(), port)) {
            return socket.isConnected();
        } catch (ConnectException _) {
            return false;
        }
    }
}
