package io.tenure.internal.net;

import io.grpc.netty.GrpcSslContexts;
import io.netty.handler.ssl.SslContext;
import io.netty.handler.ssl.SslContextBuilder;
import io.netty.handler.ssl.SslProvider;
import io.tenure.InvalidArgumentException;
import io.tenure.internal.runtime.Log;
import java.nio.file.Path;
import java.security.cert.X509Certificate;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLException;
import javax.net.ssl.TrustManagerFactory;
import org.jspecify.annotations.Nullable;

/** The TLS settings of a client, with files that may be renewed while it runs. Any thread may use it. */
public final class Tls {
    /** Where the certificates come from. Files take precedence over factories. */
    public static final class Sources {
        public @Nullable Path caFile;
        public @Nullable Path certFile;
        public @Nullable Path keyFile;
        public @Nullable TrustManagerFactory trustManagers;
        public @Nullable KeyManagerFactory keyManagers;

        boolean isSet() {
            return caFile != null || certFile != null || trustManagers != null || keyManagers != null;
        }
    }

    private final @Nullable Path caFile;
    private final @Nullable Path certFile;
    private final @Nullable Path keyFile;
    private final @Nullable TrustManagerFactory trustManagers;
    private final @Nullable KeyManagerFactory keyManagers;

    private final Lock lock = new ReentrantLock();
    private List<@Nullable PemFile> validFiles = Collections.emptyList();
    private SslContext context;
    private @Nullable String loggedProblem;

    Tls(Sources sources) {
        caFile = sources.caFile;
        certFile = sources.certFile;
        keyFile = sources.keyFile;
        trustManagers = sources.trustManagers;
        keyManagers = sources.keyManagers;
        context = load();
    }

    /** Blocks. If the files are invalid, for example during their renewal, it returns the last valid ones. */
    SslContext context(Log log) {
        lock.lock();
        try {
            context = load();
            loggedProblem = null;
            return context;
        } catch (InvalidArgumentException e) {
            if (!Objects.equals(loggedProblem, e.getMessage())) {
                loggedProblem = e.getMessage();
                log.warn("keeping the previous certificates: " + loggedProblem);
            }
            return context;
        } finally {
            lock.unlock();
        }
    }

    /** It compares the content of the files, because a renewal can keep their time and size. */
    private SslContext load() {
        PemFile ca = caFile == null ? null : new PemFile("CA file", caFile);
        PemFile cert = certFile == null ? null : new PemFile("certificate file", certFile);
        PemFile key = keyFile == null ? null : new PemFile("key file", keyFile);
        List<@Nullable PemFile> files = Arrays.asList(ca, cert, key);
        if (files.equals(validFiles)) {
            return context;
        }
        SslContextBuilder builder = SslContextBuilder.forClient().trustManager(trustManagers).keyManager(keyManagers);
        if (ca != null) {
            builder.trustManager(ca.certificates());
        }
        if (cert != null && key != null) {
            List<X509Certificate> chain = cert.certificates();
            builder.keyManager(PrivateKeys.read(key, chain.get(0).getPublicKey(), cert), chain);
        }
        SslContext built = build(builder);
        validFiles = files;
        return built;
    }

    private static SslContext build(SslContextBuilder builder) {
        try {
            return GrpcSslContexts.configure(builder, SslProvider.JDK).build();
        } catch (SSLException | IllegalArgumentException e) {
            Throwable cause = e.getCause();
            throw new InvalidArgumentException("the TLS settings are invalid: " + (cause == null ? e : cause).getMessage());
        }
    }
}
