package io.tenure.internal.web;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.tenure.internal.runtime.Arguments;
import io.tenure.internal.runtime.Futures;
import io.tenure.web.WebSession;
import io.tenure.web.WebSessionId;
import io.tenure.web.WebToken;
import java.math.BigInteger;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.security.SecureRandom;
import java.util.Arrays;
import java.util.Base64;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/** The token of a web session. It knows whether a session may get it. Any thread may use it. */
public final class Token implements WebToken {
    public static final int CANDIDATES_MAX = 4;
    private static final int BYTE_COUNT = 16;
    /** The last character has four unused bits. If they could be set, the same bytes would have several spellings. */
    private static final Pattern FORMAT = Pattern.compile("[A-Za-z0-9_-]{21}[AQgw]");
    private static final SecureRandom RANDOM = new SecureRandom();

    private final String secret;
    private final WebSessionId id;
    private final AtomicBoolean isUnused;

    private Token(String secret, boolean isUnused) {
        this.secret = secret;
        this.isUnused = new AtomicBoolean(isUnused);
        id = hash(secret);
    }

    public static WebToken generate() {
        byte[] bytes = new byte[BYTE_COUNT];
        RANDOM.nextBytes(bytes);
        return new Token(Base64.getUrlEncoder().withoutPadding().encodeToString(bytes), true);
    }

    public static @Nullable WebToken read(@Nullable String secret) {
        return secret != null && FORMAT.matcher(secret).matches() ? new Token(secret, false) : null;
    }

    private static WebSessionId hash(String secret) {
        try {
            byte[] hash = MessageDigest.getInstance("SHA-256").digest(secret.getBytes(UTF_8));
            return WebSessionId.parse(String.format("%032x", new BigInteger(1, Arrays.copyOf(hash, BYTE_COUNT))));
        } catch (NoSuchAlgorithmException e) {
            throw new AssertionError("each JVM has SHA-256", e);
        }
    }

    /** Runs an operation that gives a token to a session. A used token could bring back an ended session, or replace a live one. */
    static CompletableFuture<WebSession> spend(WebToken token, Supplier<CompletableFuture<WebSession>> operation) {
        boolean isAccepted = token instanceof Token && ((Token) token).isUnused.getAndSet(false);
        Arguments.require(isAccepted, "the token was used before, or comes from a visitor; get a new one from WebToken.random()");
        return Futures.start(operation).whenComplete((session, error) -> ((Token) token).isUnused.set(error != null));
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
        return other instanceof Token && id.equals(((Token) other).id);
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
