package io.tenure.internal.net;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import io.tenure.InvalidArgumentException;
import io.tenure.internal.runtime.Arguments;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.AccessDeniedException;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.ArrayList;
import java.util.Base64;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/** The content of a PEM file at one time. Text outside its blocks is ignored. Errors never show the content. */
final class PemFile {
    /** A bundle of all public CAs has less than a tenth of this. */
    private static final int BYTES_MAX = 4 << 20;

    private final String name;
    private final String text;

    PemFile(String purpose, Path path) {
        // The message of a missing file would otherwise show the key.
        Arguments.require(!path.toString().contains("-----BEGIN"), "the " + purpose + " must be a path, not the content of a file");
        name = "the " + purpose + " " + Arguments.quote(path.toString());
        try (InputStream stream = Files.newInputStream(path)) {
            ByteArrayOutputStream bytes = new ByteArrayOutputStream();
            byte[] buffer = new byte[8192];
            for (int count = stream.read(buffer); count >= 0; count = stream.read(buffer)) {
                bytes.write(buffer, 0, count);
                Arguments.require(bytes.size() <= BYTES_MAX, name + " is larger than 4 MiB; check the path");
            }
            text = decode(bytes.toByteArray());
        } catch (NoSuchFileException e) {
            throw invalid("does not exist; check the path");
        } catch (AccessDeniedException e) {
            throw invalid("cannot be read by this user; check its permissions");
        } catch (IOException e) {
            throw invalid("cannot be read: " + e.getMessage());
        }
    }

    PemFile(String purpose, byte[] content) {
        name = "the " + purpose;
        Arguments.require(Arguments.present(purpose, content).length <= BYTES_MAX, name + " is larger than 4 MiB");
        text = decode(content);
    }

    /** PEM is ASCII, so this also decodes UTF-16, which PowerShell writes. */
    private static String decode(byte[] content) {
        return new String(content, ISO_8859_1).replace("\0", "");
    }

    /** Returns at least one certificate, and each only once. */
    List<X509Certificate> certificates() {
        Set<X509Certificate> all = new LinkedHashSet<>();
        for (byte[] block : blocks("(X509 )?CERTIFICATE")) {
            try {
                all.add((X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(new ByteArrayInputStream(block)));
            } catch (CertificateException e) {
                throw invalid("has a damaged certificate; copy the file again");
            }
        }
        if (all.isEmpty()) {
            throw invalid("has no certificate; it must be a PEM file with BEGIN CERTIFICATE");
        }
        return new ArrayList<>(all);
    }

    boolean hasEncryptedKey() {
        return text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED");
    }

    /** Decodes the blocks whose label matches a regular expression. */
    List<byte[]> blocks(String label) {
        List<byte[]> blocks = new ArrayList<>();
        Matcher block = Pattern.compile("-----BEGIN " + label + "-----(?<body>[^-]*+)(?<end>-----END)?").matcher(text);
        while (block.find()) {
            if (block.group("end") == null) {
                throw invalid("is incomplete: a BEGIN line has no END line; copy the file again");
            }
            try {
                blocks.add(Base64.getDecoder().decode(block.group("body").replaceAll("\\s", "")));
            } catch (IllegalArgumentException e) {
                throw invalid("has invalid base64; copy the file again");
            }
        }
        return blocks;
    }

    InvalidArgumentException invalid(String problem) {
        return new InvalidArgumentException(name + " " + problem);
    }

    @Override
    public boolean equals(@Nullable Object other) {
        return other instanceof PemFile && text.equals(((PemFile) other).text);
    }

    @Override
    public int hashCode() {
        return text.hashCode();
    }

    @Override
    public String toString() {
        return name;
    }
}
