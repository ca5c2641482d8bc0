package io.tenure.internal.spring;

import com.google.protobuf.ByteString;
import io.tenure.InvalidArgumentException;
import io.tenure.TenureBuilder;
import java.io.File;
import java.io.FileInputStream;
import java.io.FileNotFoundException;
import java.io.IOException;
import java.io.InputStream;
import java.net.URL;
import java.util.Optional;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/**
 * Resolves the properties that name PEM files. The client rereads a real file for each connection. A resource in a jar is no file, so its
 * {@link File} keeps the prefix {@code classpath:}, and it is read once.
 */
public final class PemLocations {
    private static final String PREFIX = "classpath:";

    private PemLocations() {}

    /** The converter is Spring's, and resolves the locations of real files. */
    public static @Nullable File toFile(@Nullable String location, Function<String, @Nullable File> converter) {
        if (location == null) {
            return null;
        }
        File file = new File(location);
        boolean isFile = !isResource(file) || resource(file).filter(url -> url.getProtocol().equals("file")).isPresent();
        return isFile ? converter.apply(location) : file;
    }

    public static void trust(TenureBuilder builder, File ca) {
        if (isResource(ca)) {
            builder.trustPem(read("ca-file", ca));
        } else {
            builder.trust(ca.toPath());
        }
    }

    public static void identify(TenureBuilder builder, File cert, File key) {
        if (isResource(cert) || isResource(key)) {
            builder.identityPem(read("cert-file", cert), read("key-file", key));
        } else {
            builder.identity(cert.toPath(), key.toPath());
        }
    }

    private static boolean isResource(File file) {
        return file.getPath().startsWith(PREFIX);
    }

    private static Optional<URL> resource(File file) {
        String path = file.getPath().substring(PREFIX.length()).replace(File.separatorChar, '/').replaceFirst("^\\.?/", "");
        ClassLoader loader = Thread.currentThread().getContextClassLoader();
        return Optional.ofNullable((loader != null ? loader : PemLocations.class.getClassLoader()).getResource(path));
    }

    private static InputStream open(File file) throws IOException {
        return isResource(file) ? resource(file).orElseThrow(FileNotFoundException::new).openStream() : new FileInputStream(file);
    }

    private static byte[] read(String property, File file) {
        try (InputStream input = open(file)) {
            return ByteString.readFrom(input).toByteArray();
        } catch (IOException e) {
            // The value could be the key itself, instead of its path.
            String name = isResource(file) ? file.getPath() : "the file";
            throw new InvalidArgumentException("cannot read " + name + "; check tenure.ssl." + property);
        }
    }
}
