package io.tenure;

import static io.tenure.internal.runtime.Clock.SECOND;

import io.tenure.internal.leases.Core;
import io.tenure.internal.leases.GrantSpec;
import io.tenure.internal.net.Cluster;
import io.tenure.internal.net.Endpoint;
import io.tenure.internal.net.Environment;
import io.tenure.internal.net.Login;
import io.tenure.internal.net.Tls;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Loop;
import io.tenure.internal.runtime.Program;
import io.tenure.v1.NewLease;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.TrustManagerFactory;
import org.jspecify.annotations.Nullable;

/** Configures a {@link Tenure} client. */
public final class TenureBuilder {
    private String endpoints = "";
    private long requestTimeout = 5 * SECOND;
    private long closeTimeout = 10 * SECOND;
    private long sessionTtlMillis = 10_000;
    private boolean reservesSessions;
    private boolean releasesOnExit;
    private @Nullable String holder;
    private String user = "";
    private String password = "";
    private final Tls.Sources tls = new Tls.Sources();

    TenureBuilder() {}

    /**
     * Sets the addresses of all members, such as {@code db-1:2379} or {@code https://db-1:2379}. One text may have several, separated by
     * commas. The default is the variable {@code TENURE_ENDPOINTS}, with the files in {@code TENURE_CACERT}, {@code TENURE_CERT} and
     * {@code TENURE_CERT_KEY}.
     */
    public TenureBuilder endpoints(String... endpoints) {
        return endpoints(Arrays.asList(Arguments.present("endpoints", endpoints)));
    }

    /** Like {@link #endpoints(String...)}. */
    public TenureBuilder endpoints(Collection<String> endpoints) {
        Arguments.present("endpoints", endpoints).forEach(endpoint -> Arguments.present("endpoint", endpoint));
        this.endpoints = String.join(",", endpoints);
        return this;
    }

    /** Sets how long a request is tried. The default is 5 s. It does not limit the wait for a lock. */
    public TenureBuilder requestTimeout(Duration timeout) {
        requestTimeout = Arguments.positiveNanos("request timeout", timeout);
        return this;
    }

    /** Sets how long {@link Tenure#close} waits for the holders of locks to finish. The default is 10 s. */
    public TenureBuilder closeTimeout(Duration timeout) {
        closeTimeout = Arguments.nanos("close timeout", timeout);
        return this;
    }

    /** Sets how long others wait for locks after a crash of this program. The default is 10 s. Pauses of the JVM must be much shorter. */
    public TenureBuilder sessionTtl(Duration ttl) {
        sessionTtlMillis = Arguments.ttlMillis(ttl);
        return this;
    }

    /** Makes the sessions of locks {@linkplain LeaseSpec#reserved reserved}. */
    public TenureBuilder reserveSessions(boolean reserve) {
        reservesSessions = reserve;
        return this;
    }

    /**
     * Declares that the work under this client's locks and leaderships ends with the process, or is fenced. If the process exits or is
     * killed, the agent on its machine ends their leases at once, so others need not wait for the TTL. That needs Java 16 or later.
     *
     * <p>Do not use it if work can outlive the process, such as a child process, or a write that a database may still commit. It does not
     * apply to leases without locks, to detached ones, or to locks that {@link Tenure#close} has left to expire.
     */
    public TenureBuilder releaseOnExit(boolean release) {
        releasesOnExit = release;
        return this;
    }

    /** Sets the name that people see in the lease table. The default is {@code PROGRAM@HOST}. */
    public TenureBuilder holder(String holder) {
        this.holder = Arguments.shortText("holder", holder);
        return this;
    }

    /** Logs in with a password. */
    public TenureBuilder login(String user, String password) {
        boolean isComplete = !Arguments.present("user", user).isEmpty() && !Arguments.present("password", password).isEmpty();
        Arguments.require(isComplete, "a login needs both a user and a password");
        this.user = user;
        this.password = password;
        return this;
    }

    /** Uses TLS, and trusts the CAs in a PEM file instead of those of the JVM. The file is read again for each connection. */
    public TenureBuilder trust(Path caFile) {
        tls.trust(caFile);
        return this;
    }

    /** Uses TLS, and trusts the CAs of an initialized factory, such as those in a key store. */
    public TenureBuilder trust(TrustManagerFactory factory) {
        tls.trust(factory);
        return this;
    }

    /** Like {@link #trust(Path)}, with the content of the file, such as that of a resource in a jar. */
    public TenureBuilder trustPem(byte[] caPem) {
        tls.trust(caPem);
        return this;
    }

    /** Uses TLS with a client certificate in PEM files. They are read again for each connection, so their renewal needs no restart. */
    public TenureBuilder identity(Path certFile, Path keyFile) {
        tls.identity(certFile, keyFile);
        return this;
    }

    /** Uses TLS with the client certificate of an initialized factory. */
    public TenureBuilder identity(KeyManagerFactory factory) {
        tls.identity(factory);
        return this;
    }

    /** Like {@link #identity(Path, Path)}, with the content of the files. */
    public TenureBuilder identityPem(byte[] certPem, byte[] keyPem) {
        tls.identity(certPem, keyPem);
        return this;
    }

    /** Checks the settings, and starts the client. It does not wait for a connection: {@link Tenure#ping} does. */
    public Tenure build() {
        requireUnsafe();
        List<Endpoint> members = endpoints.trim().isEmpty() ? Environment.endpoints(tls) : Endpoint.parseAll(endpoints, tls);
        String name = holder == null ? Program.nameAtHost() : holder;
        Cluster cluster = new Cluster(new Loop(), members, new Login(user, password), requestTimeout);
        GrantSpec session = GrantSpec.of(NewLease.newBuilder().setTtlMs(sessionTtlMillis).setReserved(reservesSessions));
        return new Client(new Core(cluster, name), session, closeTimeout, releasesOnExit);
    }

    /** Protobuf needs {@code sun.misc.Unsafe}, and its own error does not say how to get it. */
    private static void requireUnsafe() {
        try {
            NewLease unused = NewLease.newBuilder().setTtlMs(1).build();
        } catch (RuntimeException e) {
            throw new TenureException("the client needs sun.misc.Unsafe; start Java with --add-modules jdk.unsupported, "
                    + "and from Java 23 on with --sun-misc-unsafe-memory-access=allow", e);
        }
    }
}
