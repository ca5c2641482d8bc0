package io.tenure.internal.net;

import io.grpc.netty.GrpcSslContexts;
import io.netty.handler.ssl.SslContext;
import io.netty.handler.ssl.SslContextBuilder;
import io.netty.handler.ssl.SslProvider;
import io.tenure.InvalidArgumentException;
import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Log;
import java.nio.file.Path;
import java.security.cert.X509Certificate;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLException;
import javax.net.ssl.TrustManagerFactory;
import org.jspecify.annotations.Nullable;

/** The TLS settings of a client, with files that may be renewed while it runs. Any thread may use it. */
public final class Tls {
    /** Where the certificates come from. Files take precedence over factories. */
    public static final class Sources {
        private @Nullable Supplier<PemFile> caFile;
        private @Nullable Supplier<PemFile> certFile;
        private @Nullable Supplier<PemFile> keyFile;
        private @Nullable TrustManagerFactory trustManagers;
        private @Nullable KeyManagerFactory keyManagers;

        public void trust(Path ca) {
            caFile = pem("CA file", ca);
        }

        public void trust(byte[] ca) {
            caFile = pem("CA data", ca);
        }

        public void trust(TrustManagerFactory factory) {
            trustManagers = Arguments.present("factory", factory);
            caFile = null;
        }

        public void identity(Path cert, Path key) {
            certFile = pem("certificate file", cert);
            keyFile = pem("key file", key);
        }

        public void identity(byte[] cert, byte[] key) {
            certFile = pem("certificate data", cert);
            keyFile = pem("key data", key);
        }

        public void identity(KeyManagerFactory factory) {
            keyManagers = Arguments.present("factory", factory);
            certFile = null;
            keyFile = null;
        }

        private static Supplier<PemFile> pem(String purpose, Path path) {
            Arguments.present(purpose, path);
            return () -> new PemFile(purpose, path);
        }

        private static Supplier<PemFile> pem(String purpose, byte[] content) {
            PemFile file = new PemFile(purpose, content);
            return () -> file;
        }

        boolean isSet() {
            return caFile != null || certFile != null || trustManagers != null || keyManagers != null;
        }
    }

    private final @Nullable Supplier<PemFile> caFile;
    private final @Nullable Supplier<PemFile> certFile;
    private final @Nullable Supplier<PemFile> keyFile;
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
        PemFile ca = caFile == null ? null : caFile.get();
        PemFile cert = certFile == null ? null : certFile.get();
        PemFile key = keyFile == null ? null : keyFile.get();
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
