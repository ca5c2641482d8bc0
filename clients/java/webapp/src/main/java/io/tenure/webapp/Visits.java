package io.tenure.webapp;

import static org.springframework.session.FindByIndexNameSessionRepository.PRINCIPAL_NAME_INDEX_NAME;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import org.springframework.http.HttpStatus;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ResponseStatusException;

/** Keeps a user and a counter in the web session. */
@RestController
class Visits {
    private static final String COUNT = "count";

    @GetMapping("/ready")
    void ready() {}

    @PostMapping("/login")
    void logIn(@RequestParam String user, HttpServletRequest request) {
        HttpSession session = request.getSession();
        request.changeSessionId();
        session.setAttribute(PRINCIPAL_NAME_INDEX_NAME, user);
        session.setAttribute(COUNT, 0L);
    }

    @PostMapping(path = "/count", produces = "text/plain")
    String count(HttpServletRequest request) {
        HttpSession session = signedIn(request);
        long count = ((Number) session.getAttribute(COUNT)).longValue() + 1;
        session.setAttribute(COUNT, count);
        return Long.toString(count);
    }

    @GetMapping(path = "/user", produces = "text/plain")
    String user(HttpServletRequest request) {
        HttpSession session = signedIn(request);
        return session.getAttribute(PRINCIPAL_NAME_INDEX_NAME) + " " + session.getAttribute(COUNT);
    }

    @PostMapping("/logout")
    void logOut(HttpSession session) {
        session.invalidate();
    }

    private static HttpSession signedIn(HttpServletRequest request) {
        HttpSession session = request.getSession(false);
        if (session == null) {
            throw new ResponseStatusException(HttpStatus.UNAUTHORIZED);
        }
        return session;
    }
}
