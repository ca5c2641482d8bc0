package io.tenure.services;

import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.services.Addresses;
import io.tenure.internal.services.CommandProbe;
import io.tenure.internal.services.HttpProbe;
import io.tenure.internal.services.TcpProbe;
import java.time.Duration;
import java.util.concurrent.Callable;
import javax.net.ssl.SSLContext;

/**
 * A test that the client repeats for a registered instance. It is immutable: each method returns a changed copy. A check uses a thread
 * only while it runs. Its output is published only when its level changes, because each change is a write.
 */
public interface Check {
    /** Calls the program, which may block. An exception is a failure. After the timeout, the call is interrupted. Calls never overlap. */
    static Check of(Callable<Health> callback) {
        Arguments.present("callback", callback);
        return new DefaultCheck((address, port, timeout) -> callback);
    }

    /**
     * Passes if a GET request returns a status from 200 to 299. Redirects are failures, and no proxy is used.
     *
     * @param target a path such as {@code /health} on the instance, or a URL. A user and password in it are sent with basic authentication.
     */
    static Check http(String target) {
        return new DefaultCheck(new HttpProbe(target, null));
    }

    /** Like {@link #http}, with TLS and the certificates of this context. */
    static Check https(String target, SSLContext tls) {
        return new DefaultCheck(new HttpProbe(target, Arguments.present("TLS context", tls)));
    }

    /** Passes if the port of the instance accepts a connection. */
    static Check tcp() {
        return new DefaultCheck(TcpProbe::new);
    }

    /** Passes if this port accepts a connection. */
    static Check tcp(String host, int port) {
        Addresses.checkHost(host);
        Addresses.checkPort(port);
        return new DefaultCheck((ownAddress, ownPort, timeout) -> new TcpProbe(host, port, timeout));
    }

    /**
     * Passes if a program exits with code 0. It runs without a shell; for one, pass {@code "sh", "-c", script}. After the timeout, it is
     * killed. From Java 9 on, so are its descendants.
     */
    static Check command(String... programAndArguments) {
        CommandProbe probe = new CommandProbe(programAndArguments);
        return new DefaultCheck((address, port, timeout) -> probe);
    }

    /** Sets the pause between two runs. The default is 10 s. */
    Check every(Duration pause);

    /** Sets the time after which a run without a result has failed. The default is 5 s. */
    Check timeout(Duration timeout);

    /** Sets how many failures in a row make a healthy instance critical. The default is 3. */
    Check failAfter(int count);

    /** Sets how many successes in a row make a critical instance healthy. The default is 1. */
    Check passAfter(int count);
}
