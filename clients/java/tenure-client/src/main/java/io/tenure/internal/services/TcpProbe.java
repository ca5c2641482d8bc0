package io.tenure.internal.services;

import io.tenure.internal.runtime.Arguments;
import io.tenure.services.Health;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.Socket;
import java.util.concurrent.Callable;

/** Tests whether a port accepts a connection. */
public final class TcpProbe implements Callable<Health> {
    private final String host;
    private final int port;
    private final int timeoutMillis;

    public TcpProbe(String host, int port, int timeoutMillis) {
        Arguments.require(port != 0, "a TCP check needs a port; set that of the service, or use Check.tcp(host, port)");
        this.host = host;
        this.port = port;
        this.timeoutMillis = timeoutMillis;
    }

    /** A name such as localhost has several addresses, and the service may listen on only one. */
    @Override
    public Health call() throws IOException {
        String endpoint = Addresses.endpoint(host, port);
        String failure = "";
        InetAddress[] addresses = InetAddress.getAllByName(host);
        for (InetAddress address : addresses) {
            try (Socket socket = new Socket(Proxy.NO_PROXY)) {
                socket.connect(new InetSocketAddress(address, port), Math.max(timeoutMillis / addresses.length, 1));
                return Health.passing(endpoint + " accepts connections");
            } catch (IOException e) {
                failure = "cannot connect to " + endpoint + ": " + e.getMessage();
            }
        }
        return Health.critical(failure);
    }
}
