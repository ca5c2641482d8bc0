package io.tenure.spring.session;

import java.util.List;
import java.util.Objects;
import java.util.Set;
import org.jspecify.annotations.Nullable;
import org.springframework.expression.Expression;
import org.springframework.expression.spel.standard.SpelExpressionParser;
import org.springframework.expression.spel.support.StandardEvaluationContext;
import org.springframework.expression.spel.support.StandardTypeLocator;
import org.springframework.session.FindByIndexNameSessionRepository;
import org.springframework.session.Session;
import org.springframework.util.ClassUtils;

/** Finds the user of a session in its attributes. The agent accepts each session that has a user. */
final class Principals {
    /** Spring Security sets it when a user has too many sessions, and ends the session only with its next request. */
    static final String EXPIRED = "org.springframework.session.security.SpringSessionBackedSessionInformation.EXPIRED";
    private static final String CONTEXT = "SPRING_SECURITY_CONTEXT";
    private static final String NAME = FindByIndexNameSessionRepository.PRINCIPAL_NAME_INDEX_NAME;
    /** An expression needs no dependency on Spring Security. */
    private static final Expression USER = new SpelExpressionParser().parseExpression("""
            authentication?.authenticated == true
                and !(authentication instanceof T(org.springframework.security.authentication.AnonymousAuthenticationToken))
                ? authentication.name : null""");

    private static final boolean HAS_OIDC = ClassUtils.isPresent(OidcLogouts.INTERFACE, Principals.class.getClassLoader());

    private Principals() {}

    static boolean dependsOn(Set<String> attributes) {
        return attributes.contains(CONTEXT) || attributes.contains(NAME);
    }

    /** Returns an empty name if the visitor has not signed in. */
    static String of(Session session) {
        Object name = session.getAttribute(NAME);
        Object context = session.getAttribute(CONTEXT);
        return Objects.toString(name == null && context != null ? userOf(context) : name, "");
    }

    /** Returns the names by which an OpenID provider can end the session. */
    static List<String> aliasesOf(Session session) {
        return HAS_OIDC ? OidcLogouts.aliasesOf(session.getAttribute(CONTEXT)) : List.of();
    }

    private static @Nullable Object userOf(Object context) {
        StandardEvaluationContext evaluation = new StandardEvaluationContext(context);
        evaluation.setTypeLocator(new StandardTypeLocator(context.getClass().getClassLoader()));
        return USER.getValue(evaluation);
    }
}
