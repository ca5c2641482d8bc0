package io.tenure.internal.leases;

import static io.tenure.internal.runtime.Clock.SECOND;
import static java.nio.file.attribute.PosixFilePermission.OTHERS_WRITE;

import io.tenure.Subscription;
import io.tenure.internal.runtime.Loop;
import java.io.IOException;
import java.net.ProtocolFamily;
import java.net.SocketAddress;
import java.net.SocketOption;
import java.net.StandardProtocolFamily;
import java.nio.ByteBuffer;
import java.nio.channels.SocketChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.nio.file.attribute.UserPrincipal;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/**
 * The connection to the agent for one {@link WitnessRequest}. It carries one line, and at most one more byte that cancels the request. So a
 * cancellation always fits into the socket's buffer, even if the agent hangs.
 *
 * <p>Java has Unix sockets from version 16, and this library also runs on older ones. So it uses them by reflection.
 */
final class WitnessConnection implements Subscription {
    /** Where a witness can listen. It is empty if there can be none. */
    static final List<Path> SOCKETS = sockets();

    /** Each takes a file descriptor. */
    private static final int CONNECTIONS_MAX = 256;
    private static final Semaphore CONNECTIONS = new Semaphore(CONNECTIONS_MAX);
    /** The agent may start later than this process, or restart. */
    private static final long RECONNECT_PAUSE = 2 * SECOND;
    private static final Set<String> WARNINGS = ConcurrentHashMap.newKeySet();

    private final Loop loop;
    private final byte[] line;
    private @Nullable SocketChannel channel;
    private Subscription timer = () -> {};
    private boolean isClosed;

    private WitnessConnection(Loop loop, byte[] line) {
        this.loop = loop;
        this.line = line;
    }

    /** If an agent runs, the line is sent when this returns. */
    static Subscription open(Loop loop, byte[] line) {
        if (Arrays.stream(StandardProtocolFamily.values()).noneMatch(family -> family.name().equals("UNIX"))) {
            warnOfTtl(loop, "the agent's socket needs Java 16 or later");
        } else if (!CONNECTIONS.tryAcquire()) {
            warnOfTtl(loop, "the agent watches " + CONNECTIONS_MAX + " leases of this process already");
        } else {
            WitnessConnection connection = new WitnessConnection(loop, line);
            connection.check();
            return connection;
        }
        return () -> {};
    }

    /** It is silent on a machine without an agent. */
    static void warnOfTtl(Loop loop, String why) {
        if (SOCKETS.stream().anyMatch(Files::exists) && WARNINGS.add(why)) {
            loop.log.warn("leases outlast a crash by their TTL, because " + why);
        }
    }

    private static List<Path> sockets() {
        String chosen = System.getenv().getOrDefault("TENURE_AGENT_SOCKET", "");
        if (!System.getProperty("os.name", "").equals("Linux") || chosen.equals("off")) {
            return Collections.emptyList();
        }
        return !chosen.isEmpty() ? Collections.singletonList(Paths.get(chosen))
                : Stream.of(System.getenv().getOrDefault("XDG_RUNTIME_DIR", ""), "/run").filter(directory -> !directory.isEmpty())
                        .map(directory -> Paths.get(directory, "tenure-agent/witness.sock")).collect(Collectors.toList());
    }

    private void check() {
        timer = loop.after(RECONNECT_PAUSE, this::check);
        try {
            // The agent sends nothing.
            if (channel != null && channel.read(ByteBuffer.allocate(1)) != 0) {
                disconnect();
            }
        } catch (IOException e) {
            disconnect();
        }
        for (Path socket : SOCKETS) {
            if (channel == null && Files.exists(socket) && !send(socket)) {
                disconnect();
            }
        }
    }

    private boolean send(Path socket) {
        try {
            SocketChannel opened = (SocketChannel) SocketChannel.class.getMethod("open", ProtocolFamily.class)
                    .invoke(null, StandardProtocolFamily.valueOf("UNIX"));
            channel = opened;
            opened.configureBlocking(false);
            Object address = Class.forName("java.net.UnixDomainSocketAddress").getMethod("of", Path.class).invoke(null, socket);
            if (!opened.connect((SocketAddress) address)) {
                return false;
            } else if (canAnybodyReplace(socket) && !isOwnOrRoot(opened)) {
                warnOfTtl(loop, socket + " belongs to another user, and all users can write to a directory above it");
                return false;
            }
            return opened.write(ByteBuffer.wrap(line)) == line.length;
        } catch (IOException | ReflectiveOperationException e) {
            return false;
        }
    }

    /** A false agent could end the lease at any time. */
    private static boolean canAnybodyReplace(Path socket) throws IOException {
        for (Path directory = socket.toAbsolutePath().getParent(); directory != null; directory = directory.getParent()) {
            if (Files.getPosixFilePermissions(directory).contains(OTHERS_WRITE)) {
                return true;
            }
        }
        return false;
    }

    private static boolean isOwnOrRoot(SocketChannel channel) throws IOException, ReflectiveOperationException {
        SocketOption<?> option = (SocketOption<?>) Class.forName("jdk.net.ExtendedSocketOptions").getField("SO_PEERCRED").get(null);
        UserPrincipal peer = (UserPrincipal) option.type().getMethod("user").invoke(channel.getOption(option));
        return peer.getName().equals("root") || peer.equals(Files.getOwner(Paths.get("/proc/self")));
    }

    private void disconnect() {
        try {
            if (channel != null) {
                channel.close();
            }
        } catch (IOException ignored) {
            // The descriptor is free in any case.
        }
        channel = null;
    }

    /** Once this has returned, the agent does not end the lease. */
    @Override
    public void close() {
        if (isClosed) {
            return;
        }
        isClosed = true;
        timer.close();
        try {
            if (channel != null) {
                channel.write(ByteBuffer.wrap(new byte[] {'\n'}));
            }
        } catch (IOException ignored) {
            // The agent has closed the connection, and has forgotten the lease.
        }
        disconnect();
        CONNECTIONS.release();
    }
}
