package io.tenure.support;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.Closeable;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.time.Duration;
import java.util.Collections;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BiFunction;
import java.util.function.BooleanSupplier;
import java.util.function.UnaryOperator;

/** A TCP proxy on 127.0.0.1 that puts the faults of a network between a client and a server. */
public final class Proxy implements AutoCloseable {
    private final ServerSocket listener;
    private final Set<Socket> sockets = ConcurrentHashMap.newKeySet();
    private final AtomicInteger connectionCount = new AtomicInteger();
    private volatile URI target;
    private volatile boolean holdsRequests;
    private volatile boolean holdsResponses;
    private volatile boolean isDown;
    private volatile int frozenCount;
    private volatile long delayMillis;
    private volatile BiFunction<Integer, String, String> filter = (connection, data) -> data;
    private volatile BiFunction<Integer, String, String> responseFilter = (connection, data) -> data;

    private Proxy(URI target) throws IOException {
        this.target = target;
        listener = new ServerSocket(0, 128, InetAddress.getByAddress(new byte[] {127, 0, 0, 1}));
    }

    /** Starts to forward to a URL, such as the endpoint of a test server. */
    public static Proxy to(String endpoint) {
        try {
            Proxy proxy = new Proxy(URI.create(endpoint));
            spawn(proxy::accept);
            return proxy;
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    /** Returns the URL for clients. */
    public String endpoint() {
        return target.getScheme() + "://127.0.0.1:" + listener.getLocalPort();
    }

    /** Holds all data back until {@link #restore}. Connections stay open. */
    public void silence() {
        holdsRequests = true;
        holdsResponses = true;
    }

    /** Holds further requests back until {@link #restore}, but delivers responses. */
    public void silenceRequests() {
        holdsRequests = true;
    }

    /** Lets the server apply requests, but holds its responses back until {@link #restore}. */
    public void silenceResponses() {
        holdsResponses = true;
    }

    /** Silences only the current connections, like a load balancer with one hung member. */
    public void silenceOpenConnections() {
        frozenCount = connectionCount.get();
    }

    /** Closes all connections, and each new one until {@link #restore}. It keeps the port, so that no other test gets it. */
    public void down() {
        isDown = true;
        cut();
    }

    /** Closes the current connections, and drops the data that was held back. */
    public void cut() {
        sockets.forEach(this::discard);
    }

    /** Closes the current connections, and forwards new ones to another URL. */
    public void redirect(String endpoint) {
        target = URI.create(endpoint);
        cut();
    }

    /** Delays data in each direction by this time, and by up to twice as much on a busy connection. */
    public void delay(Duration delay) {
        delayMillis = delay.toMillis();
    }

    /** The filter gets the number of a connection and data from its client, with one character per byte. It returns the data to send. */
    public void filterRequests(BiFunction<Integer, String, String> filter) {
        this.filter = filter;
    }

    /** Like {@link #filterRequests}, for the data from the server. */
    public void filterResponses(BiFunction<Integer, String, String> filter) {
        responseFilter = filter;
    }

    /** Ends all faults, and delivers the data that was held back. */
    public void restore() {
        delayMillis = 0;
        frozenCount = 0;
        isDown = false;
        holdsResponses = false;
        holdsRequests = false;
    }

    /** Counts the attempts to connect, also those while it is down. */
    public int connectionCount() {
        return connectionCount.get();
    }

    @Override
    public void close() {
        closeQuietly(listener);
        down();
    }

    private void accept() {
        try {
            while (true) {
                connect(listener.accept(), connectionCount.incrementAndGet());
            }
        } catch (IOException e) {
            close();
        }
    }

    private void connect(Socket client, int number) {
        Socket server = new Socket();
        Collections.addAll(sockets, client, server);
        try {
            if (isDown) {
                throw new IOException("the proxy is down");
            }
            server.connect(new InetSocketAddress(target.getHost(), target.getPort()));
            spawn(() -> copy(client, server, () -> holdsRequests || number <= frozenCount, data -> filter.apply(number, data)));
            spawn(() -> copy(server, client, () -> holdsResponses || number <= frozenCount, data -> responseFilter.apply(number, data)));
        } catch (IOException e) {
            discard(client);
            discard(server);
        }
    }

    private void copy(Socket from, Socket to, BooleanSupplier isHeldBack, UnaryOperator<String> edit) {
        byte[] buffer = new byte[64 << 10];
        try {
            to.setTcpNoDelay(true);
            InputStream input = from.getInputStream();
            for (int length = input.read(buffer); length >= 0; length = input.read(buffer)) {
                TimeUnit.MILLISECONDS.sleep(delayMillis);
                while (isHeldBack.getAsBoolean() && !to.isClosed()) {
                    Thread.sleep(10);
                }
                to.getOutputStream().write(edit.apply(new String(buffer, 0, length, ISO_8859_1)).getBytes(ISO_8859_1));
            }
        } catch (IOException | InterruptedException e) {
            // One side has closed the connection.
        } finally {
            discard(from);
            discard(to);
        }
    }

    private void discard(Socket socket) {
        closeQuietly(socket);
        sockets.remove(socket);
    }

    private static void closeQuietly(Closeable socket) {
        try {
            socket.close();
        } catch (IOException e) {
            // It is unusable either way.
        }
    }

    private static void spawn(Runnable task) {
        Thread thread = new Thread(task, "test-proxy");
        thread.setDaemon(true);
        thread.start();
    }
}
