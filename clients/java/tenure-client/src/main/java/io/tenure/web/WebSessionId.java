package io.tenure.web;

import io.tenure.InvalidArgumentException;
import java.util.Locale;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/** Identifies a web session. It is not secret, so never accept it from a visitor in place of a {@link WebToken}. */
public final class WebSessionId {
    private static final Pattern FORMAT = Pattern.compile("[0-9a-fA-F]{32}");

    private final String digits;

    private WebSessionId(String digits) {
        this.digits = digits.toLowerCase(Locale.ROOT);
    }

    /** Reads the result of {@link #toString}. */
    public static WebSessionId parse(String text) {
        WebSessionId id = tryParse(text);
        if (id == null) {
            throw new InvalidArgumentException("the ID of a web session has 32 hex digits; for a cookie, use WebToken.tryParse");
        }
        return id;
    }

    /** Like {@link #parse}, but returns null if the text is not an ID. */
    public static @Nullable WebSessionId tryParse(@Nullable String text) {
        return text != null && FORMAT.matcher(text).matches() ? new WebSessionId(text) : null;
    }

    @Override
    public boolean equals(@Nullable Object other) {
        return other instanceof WebSessionId && digits.equals(((WebSessionId) other).digits);
    }

    @Override
    public int hashCode() {
        return digits.hashCode();
    }

    /** Returns 32 hex digits, as {@code tenure session} shows them. */
    @Override
    public String toString() {
        return digits;
    }
}
