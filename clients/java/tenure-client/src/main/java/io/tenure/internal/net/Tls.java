package io.tenure.internal.net;

import io.grpc.netty.GrpcSslContexts;
import io.netty.handler.ssl.SslContext;
import io.netty.handler.ssl.SslContextBuilder;
import io.netty.handler.ssl.SslProvider;
import io.tenure.InvalidArgumentException;
import io.tenure.internal.runtime.Log;
import java.nio.file.Path;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLException;
import javax.net.ssl.TrustManagerFactory;
import org.jspecify.annotations.Nullable;

/** The TLS settings of a client, with files that may be renewed while it runs. Any thread may use it. */
public final class Tls {
    /** Where the certificates come from. */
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

    private final Sources sources;
    private volatile SslContext lastValid;

    Tls(Sources sources) {
        this.sources = sources;
        lastValid = read(sources);
    }

    /** Blocks. If the files are invalid, for example during their renewal, it returns the last valid ones. */
    SslContext context(Log log) {
        try {
            lastValid = read(sources);
        } catch (InvalidArgumentException e) {
            log.warn("keeping the previous certificates: " + e.getMessage());
        }
        return lastValid;
    }

    private static SslContext read(Sources sources) {
        try {
            SslContextBuilder builder = GrpcSslContexts.configure(SslContextBuilder.forClient(), SslProvider.JDK);
            builder.trustManager(sources.trustManagers).keyManager(sources.keyManagers);
            if (sources.caFile != null) {
                builder.trustManager(sources.caFile.toFile());
            }
            if (sources.certFile != null && sources.keyFile != null) {
                builder.keyManager(sources.certFile.toFile(), sources.keyFile.toFile());
            }
            return builder.build();
        } catch (SSLException | IllegalArgumentException e) {
            throw new InvalidArgumentException("the TLS settings are invalid: " + e.getMessage());
        }
    }
}
