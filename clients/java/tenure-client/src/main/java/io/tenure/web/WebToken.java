package io.tenure.web;

import io.tenure.internal.runtime.Arguments;
import java.util.ArrayList;
import java.util.List;
import org.jspecify.annotations.Nullable;

/** The secret of a web session, which the browser has. The cluster has only its hash, and {@code toString} shows only that. */
public interface WebToken {
    /** Returns a new token. Only such a token can be given to a session, and only once. So visitors cannot choose their tokens. */
    static WebToken random() {
        return DefaultWebToken.generate();
    }

    /** Reads the value of a cookie, without asking the cluster. Returns null if it is not a token. */
    static @Nullable WebToken tryParse(@Nullable String secret) {
        return DefaultWebToken.read(secret);
    }

    /** Returns the valid tokens among the values of cookies with the same name. It returns at most four, because each can cause a read. */
    static List<WebToken> candidates(List<String> cookieValues) {
        List<WebToken> tokens = new ArrayList<>();
        for (String value : Arguments.present("list of cookies", cookieValues)) {
            WebToken token = tokens.size() < DefaultWebToken.CANDIDATES_MAX ? tryParse(value) : null;
            if (token != null) {
                tokens.add(token);
            }
        }
        return tokens;
    }

    /** Returns the value for a cookie. */
    String secret();

    /** Returns the ID of the token's session, whether that exists or not. */
    WebSessionId id();
}
