package io.tenure.spring.session;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.springframework.security.oauth2.client.oidc.authentication.logout.LogoutTokenClaimNames.ISS;
import static org.springframework.security.oauth2.client.oidc.authentication.logout.LogoutTokenClaimNames.SID;
import static org.springframework.security.oauth2.client.oidc.authentication.logout.LogoutTokenClaimNames.SUB;

import io.tenure.internal.runtime.Blocking;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.HexFormat;
import java.util.List;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.security.core.Authentication;
import org.springframework.security.core.context.SecurityContext;
import org.springframework.security.oauth2.client.oidc.authentication.logout.OidcLogoutToken;
import org.springframework.security.oauth2.client.oidc.session.OidcSessionInformation;
import org.springframework.security.oauth2.client.oidc.session.OidcSessionRegistry;
import org.springframework.security.oauth2.core.ClaimAccessor;
import org.springframework.security.oauth2.core.oidc.OidcIdToken;
import org.springframework.security.oauth2.core.oidc.user.OidcUser;

/**
 * Ends the sessions that an OpenID provider names in a back-channel logout. Spring Security calls it after it has verified the token.
 *
 * <p>Spring's own handler sends a session's ID as a cookie, which Tenure does not accept. So this registry ends the sessions itself, and
 * returns none to the handler. It finds them by their aliases, which are stored with the login, so any instance can get the request.
 */
final class OidcLogouts implements OidcSessionRegistry {
    static final String INTERFACE = "org.springframework.security.oauth2.client.oidc.session.OidcSessionRegistry";

    private final TenureSessionRepository repository;

    OidcLogouts(TenureSessionRepository repository) {
        this.repository = repository;
    }

    /** Returns one alias for the user at the provider, and one for the provider's session if it has an ID. */
    static List<String> aliasesOf(@Nullable Object securityContext) {
        Authentication login = securityContext instanceof SecurityContext context ? context.getAuthentication() : null;
        if (login == null || !(login.getPrincipal() instanceof OidcUser user) || user.getIdToken() == null) {
            return List.of();
        }
        OidcIdToken token = user.getIdToken();
        // A token with several audiences names the client as its authorized party.
        List<String> clients = token.getAuthorizedParty() == null ? token.getAudience() : List.of(token.getAuthorizedParty());
        if (clients == null || clients.isEmpty()) {
            return List.of();
        }
        return Stream.of(SUB, SID).filter(token::hasClaim).map(claim -> alias(token, clients.get(0), claim)).toList();
    }

    private static String alias(ClaimAccessor token, String client, String claim) {
        String name = String.join("\0", token.getClaimAsString(ISS), client, claim, token.getClaimAsString(claim));
        try {
            return HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(name.getBytes(UTF_8)));
        } catch (NoSuchAlgorithmException e) {
            throw new AssertionError("each JVM has SHA-256", e);
        }
    }

    @Override
    public void saveSessionInformation(OidcSessionInformation information) {}

    @Override
    public @Nullable OidcSessionInformation removeSessionInformation(String sessionId) {
        return null;
    }

    @Override
    public Iterable<OidcSessionInformation> removeSessionInformation(OidcLogoutToken token) {
        for (String client : token.getAudience()) {
            Blocking.join(repository.internalStore().endByAliasAsync(alias(token, client, token.getSessionId() == null ? SUB : SID)));
        }
        return List.of();
    }
}
