package io.tenure.web;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.tenure.internal.webdata.SingleUseToken;
import java.math.BigInteger;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.security.SecureRandom;
import java.util.Arrays;
import java.util.Base64;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/** Generates and parses the tokens of web sessions, and hashes them into session IDs. Any thread may use it. */
final class DefaultWebToken extends SingleUseToken implements WebToken {
    static final int CANDIDATES_MAX = 4;
    private static final int BYTE_COUNT = 16;
    /** The last character has four unused bits. If they could be set, the same bytes would have several spellings. */
    private static final Pattern FORMAT = Pattern.compile("[A-Za-z0-9_-]{21}[AQgw]");
    private static final SecureRandom RANDOM = new SecureRandom();

    private final String secret;
    private final WebSessionId id;

    private DefaultWebToken(String secret, boolean isUnused) {
        super(isUnused);
        this.secret = secret;
        id = hash(secret);
    }

    static WebToken generate() {
        byte[] bytes = new byte[BYTE_COUNT];
        RANDOM.nextBytes(bytes);
        return new DefaultWebToken(Base64.getUrlEncoder().withoutPadding().encodeToString(bytes), true);
    }

    static @Nullable WebToken read(@Nullable String secret) {
        return secret != null && FORMAT.matcher(secret).matches() ? new DefaultWebToken(secret, false) : null;
    }

    private static WebSessionId hash(String secret) {
        try {
            byte[] hash = MessageDigest.getInstance("SHA-256").digest(secret.getBytes(UTF_8));
            return WebSessionId.parse(String.format("%032x", new BigInteger(1, Arrays.copyOf(hash, BYTE_COUNT))));
        } catch (NoSuchAlgorithmException e) {
            throw new AssertionError("each JVM has SHA-256", e);
        }
    }

    @Override
    public String secret() {
        return secret;
    }

    @Override
    public WebSessionId id() {
        return id;
    }

    @Override
    public boolean equals(@Nullable Object other) {
        return other instanceof DefaultWebToken && id.equals(((DefaultWebToken) other).id);
    }

    @Override
    public int hashCode() {
        return id.hashCode();
    }

    @Override
    public String toString() {
        return "token of web session " + id;
    }
}
