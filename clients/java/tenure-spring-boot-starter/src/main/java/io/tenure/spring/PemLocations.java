package io.tenure.spring;

import io.tenure.InvalidArgumentException;
import io.tenure.TenureBuilder;
import java.io.File;
import java.io.IOException;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.convert.ApplicationConversionService;
import org.springframework.core.io.DefaultResourceLoader;
import org.springframework.core.io.FileSystemResource;
import org.springframework.core.io.Resource;
import org.springframework.core.io.ResourceLoader;
import org.springframework.util.FileCopyUtils;

/**
 * Resolves the properties that name PEM files. The client rereads a real file for each connection. A resource in a jar is no file, so its
 * {@link File} keeps the prefix {@code classpath:}, and it is read once.
 */
final class PemLocations {
    private PemLocations() {}

    static @Nullable File toFile(@Nullable String location) {
        if (location == null) {
            return null;
        }
        File file = new File(location);
        return isResource(file) && !resource(file).isFile() ? file
                : ApplicationConversionService.getSharedInstance().convert(location, File.class);
    }

    static void trust(TenureBuilder builder, File ca) {
        if (isResource(ca)) {
            builder.trustPem(read("ca-file", ca));
        } else {
            builder.trust(ca.toPath());
        }
    }

    static void identify(TenureBuilder builder, File cert, File key) {
        if (isResource(cert) || isResource(key)) {
            builder.identityPem(read("cert-file", cert), read("key-file", key));
        } else {
            builder.identity(cert.toPath(), key.toPath());
        }
    }

    private static boolean isResource(File file) {
        return file.getPath().startsWith(ResourceLoader.CLASSPATH_URL_PREFIX);
    }

    private static Resource resource(File file) {
        return isResource(file) ? new DefaultResourceLoader().getResource(file.getPath()) : new FileSystemResource(file);
    }

    private static byte[] read(String property, File file) {
        try {
            return FileCopyUtils.copyToByteArray(resource(file).getInputStream());
        } catch (IOException e) {
            // The value could be the key itself, instead of its path.
            String name = isResource(file) ? file.getPath() : "the file";
            throw new InvalidArgumentException("cannot read " + name + "; check tenure.ssl." + property);
        }
    }
}
