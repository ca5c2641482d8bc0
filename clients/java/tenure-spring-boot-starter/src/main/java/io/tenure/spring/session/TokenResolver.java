package io.tenure.spring.session;

import io.tenure.web.WebToken;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpSession;
import java.util.List;
import org.springframework.session.web.http.HttpSessionIdResolver;

/**
 * Translates between the tokens that visitors have and the IDs that Spring sees. Spring Security logs IDs and stores them in attributes,
 * so they must not be secret. Another resolver transports the tokens, for example in a cookie.
 */
final class TokenResolver implements HttpSessionIdResolver {
    private final HttpSessionIdResolver transport;

    TokenResolver(HttpSessionIdResolver transport) {
        this.transport = transport;
    }

    @Override
    public List<String> resolveSessionIds(HttpServletRequest request) {
        return WebToken.candidates(transport.resolveSessionIds(request)).stream().map(token -> token.id().toString()).toList();
    }

    @Override
    public void setSessionId(HttpServletRequest request, HttpServletResponse response, String sessionId) {
        HttpSession session = request.getSession(false);
        if (session != null && session.getAttribute(TenureSession.NEW_TOKEN) instanceof WebToken token) {
            transport.setSessionId(request, response, token.secret());
        }
    }

    @Override
    public void expireSession(HttpServletRequest request, HttpServletResponse response) {
        transport.expireSession(request, response);
    }
}
