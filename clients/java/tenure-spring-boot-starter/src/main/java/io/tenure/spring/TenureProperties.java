package io.tenure.spring;

import java.io.File;
import java.time.Duration;
import java.util.List;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * The properties {@code tenure.*}.
 *
 * @param enabled Whether to create the client. Without one, methods that need a lock fail.
 * @param endpoints Addresses of all members, such as db-1:2379 or https://db-1:2379.
 * @param user User to log in as.
 * @param password Password of the user.
 * @param holder Name that people see in the lease table. The default is the name of the application, with that of its host.
 * @param requestTimeout How long a request is tried. It does not limit the wait for a lock.
 * @param sessionTtl How long others wait for locks after a crash of this application. It does not apply to web sessions.
 * @param reserveSessions Whether only this user and the role root may renew and revoke the session of the locks.
 * @param ssl Certificates for TLS.
 * @param lock Defaults of annotated methods.
 * @param integration Settings for Spring Integration.
 * @param shedlock Settings for ShedLock.
 */
@ConfigurationProperties("tenure")
public record TenureProperties(
        @DefaultValue("true") boolean enabled,
        @DefaultValue List<String> endpoints,
        @DefaultValue("") String user,
        @DefaultValue("") String password,
        @DefaultValue("") String holder,
        @DefaultValue("5s") Duration requestTimeout,
        @DefaultValue("10s") Duration sessionTtl,
        boolean reserveSessions,
        @DefaultValue Ssl ssl,
        @DefaultValue Lock lock,
        @DefaultValue Integration integration,
        @DefaultValue ShedLock shedlock) {

    /** Omits the password. */
    @Override
    public String toString() {
        return "TenureProperties" + endpoints;
    }

    /**
     * The certificates. Each setting turns TLS on.
     *
     * @param bundle Name of an SSL bundle, instead of PEM files. It is read once.
     * @param caFile PEM file with the CAs of the members. All PEM files are read again for each connection.
     * @param certFile PEM file with the certificate of the client.
     * @param keyFile PEM file with the private key of the client.
     */
    public record Ssl(@DefaultValue("") String bundle, @Nullable File caFile, @Nullable File certFile, @Nullable File keyFile) {}

    /**
     * The defaults of {@link TenureLock}.
     *
     * @param waitFor How long an annotated method waits for other holders before it fails.
     */
    public record Lock(@DefaultValue("30s") Duration waitFor) {}

    /**
     * The settings for Spring Integration.
     *
     * @param prefix Prefix of the locks in the LockRegistry. Applications with the same prefix share their locks and leaders.
     */
    public record Integration(@DefaultValue("locks/") String prefix) {}

    /**
     * The settings for ShedLock.
     *
     * @param prefix Prefix of the locks of ShedLock. Applications with the same prefix share their tasks.
     */
    public record ShedLock(@DefaultValue("shedlock/") String prefix) {}
}
