package io.tenure.spring;

import io.tenure.Tenure;
import io.tenure.TenureBuilder;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Program;
import io.tenure.internal.spring.PemLocations;
import java.io.File;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.ConstructorBinding;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.boot.convert.ApplicationConversionService;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.boot.ssl.SslManagerBundle;

/**
 * The properties {@code tenure.*}.
 *
 * @param enabled Whether to create the client. Without one, methods that need a lock fail.
 * @param endpoints Addresses of all members, such as db-1:2379 or https://db-1:2379.
 * @param user User to log in as.
 * @param password Password of the user.
 * @param holder Name that people see in the lease table. The default is the name of the application, with that of its host.
 * @param requestTimeout How long a request is tried. It does not limit the wait for a lock.
 * @param closeTimeout How long a shutdown waits for annotated methods and leader loops. The locks of those that continue expire.
 * @param sessionTtl How long others wait for locks after a crash of this application. It does not apply to web sessions.
 * @param reserveSessions Whether only this user and the role root may renew and revoke the session of the locks.
 * @param releaseOnExit Whether the work under locks ends with the process, so that the agent may release them at once after a crash.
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
        @DefaultValue("10s") Duration closeTimeout,
        @DefaultValue("10s") Duration sessionTtl,
        boolean reserveSessions,
        boolean releaseOnExit,
        @DefaultValue Ssl ssl,
        @DefaultValue Lock lock,
        @DefaultValue Integration integration,
        @DefaultValue ShedLock shedlock) {

    /**
     * Checks these settings, and returns a builder that has them. It needs no application context.
     *
     * @param application the value of {@code spring.application.name}, for the default holder
     * @param bundles is called only if {@code tenure.ssl.bundle} is set
     */
    public TenureBuilder toBuilder(@Nullable String application, Supplier<SslBundles> bundles) {
        Arguments.require(!endpoints.isEmpty(), "set tenure.endpoints to the addresses of the members, such as db-1:2379");
        TenureBuilder builder = Tenure.builder()
                .endpoints(endpoints)
                .requestTimeout(requestTimeout)
                .closeTimeout(closeTimeout)
                .sessionTtl(sessionTtl)
                .reserveSessions(reserveSessions)
                .releaseOnExit(releaseOnExit)
                .holder(holder.isEmpty() ? Objects.requireNonNullElseGet(application, Program::name) + "@" + Program.host() : holder);
        Arguments.require(user.isEmpty() == password.isEmpty(), "set both tenure.user and tenure.password");
        if (!user.isEmpty()) {
            builder.login(user, password);
        }
        ssl.configure(builder, bundles);
        return builder;
    }

    /** Omits the password. */
    @Override
    public String toString() {
        return "TenureProperties" + endpoints;
    }

    /**
     * The certificates. Each setting turns TLS on.
     *
     * @param bundle Name of an SSL bundle, instead of PEM files. It is read once.
     * @param caFile PEM file with the CAs of the members. PEM files are read again for each connection, unless they are in a jar.
     * @param certFile PEM file with the certificate of the client.
     * @param keyFile PEM file with the private key of the client.
     */
    public record Ssl(String bundle, @Nullable File caFile, @Nullable File certFile, @Nullable File keyFile) {
        /** Spring cannot convert the location of a resource in a jar to a file. */
        @ConstructorBinding
        Ssl(@DefaultValue("") String bundle, @Nullable String caFile, @Nullable String certFile, @Nullable String keyFile) {
            this(bundle, toFile(caFile), toFile(certFile), toFile(keyFile));
        }

        private static @Nullable File toFile(@Nullable String location) {
            return PemLocations.toFile(location, path -> ApplicationConversionService.getSharedInstance().convert(path, File.class));
        }

        private void configure(TenureBuilder builder, Supplier<SslBundles> bundles) {
            Arguments.require((certFile == null) == (keyFile == null), "set both tenure.ssl.cert-file and tenure.ssl.key-file");
            if (!bundle.isEmpty()) {
                Arguments.require(caFile == null && certFile == null, "set either tenure.ssl.bundle or the PEM files, not both");
                SslManagerBundle managers = bundles.get().getBundle(bundle).getManagers();
                builder.trust(managers.getTrustManagerFactory()).identity(managers.getKeyManagerFactory());
            }
            if (caFile != null) {
                PemLocations.trust(builder, caFile);
            }
            if (certFile != null && keyFile != null) {
                PemLocations.identify(builder, certFile, keyFile);
            }
        }
    }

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
