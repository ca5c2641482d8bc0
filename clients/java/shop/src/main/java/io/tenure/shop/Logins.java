package io.tenure.shop;

import static org.springframework.session.FindByIndexNameSessionRepository.PRINCIPAL_NAME_INDEX_NAME;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpSession;
import org.springframework.http.HttpStatus;
import org.springframework.http.ResponseEntity;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;

/** Keeps the user in the web session. It asks for no password. */
@RestController
class Logins {
    @PostMapping("/login")
    void logIn(@RequestParam String user, HttpServletRequest request) {
        request.getSession().setAttribute(PRINCIPAL_NAME_INDEX_NAME, user);
        request.changeSessionId();
    }

    @GetMapping(path = "/user", produces = "text/plain")
    ResponseEntity<Object> user(HttpServletRequest request) {
        HttpSession session = request.getSession(false);
        return session == null
                ? ResponseEntity.status(HttpStatus.UNAUTHORIZED).build()
                : ResponseEntity.ok(session.getAttribute(PRINCIPAL_NAME_INDEX_NAME));
    }

    @PostMapping("/logout")
    void logOut(HttpSession session) {
        session.invalidate();
    }
}
