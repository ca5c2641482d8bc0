package io.tenure.spring.session;

import io.tenure.InvalidArgumentException;
import io.tenure.internal.runtime.Arguments;
import io.tenure.web.WebContent;
import java.lang.reflect.Method;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Optional;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.convert.DurationStyle;
import org.springframework.boot.web.server.Cookie;
import org.springframework.context.ApplicationContext;
import org.springframework.session.web.http.DefaultCookieSerializer;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** Reads Spring Boot's settings for sessions. Boot 4 has moved its classes for them to a module that applications need not have. */
final class BootSettings {
    private static final String COOKIE = "server.servlet.session.cookie.";
    private static final String AGENT_COOKIE_NAME = "session";
    private static final String REMEMBER_ME =
            "org.springframework.session.security.web.authentication.SpringSessionRememberMeServicesREMEMBER_ME_LOGIN_ATTR";
    private static final List<String> CUSTOMIZERS = List.of(
            "org.springframework.boot.autoconfigure.session.DefaultCookieSerializerCustomizer",
            "org.springframework.boot.session.autoconfigure.DefaultCookieSerializerCustomizer");

    private final ApplicationContext context;
    private final Binder binder;

    BootSettings(ApplicationContext context) {
        this.context = context;
        binder = Binder.get(context.getEnvironment());
    }

    /** As in a servlet container, sessions do not expire unless the timeout is positive. */
    Duration idle() {
        return seconds("spring.session.timeout").or(() -> seconds("server.servlet.session.timeout"))
                .map(timeout -> timeout.isZero() ? TenureSession.NEVER : TenureSession.toIdle(timeout))
                .orElse(WebContent.anonymous().idle());
    }

    /** Unlike Spring's default, this cookie has the name and the value that the agent expects. */
    DefaultCookieSerializer cookieSerializer() {
        DefaultCookieSerializer cookie = new DefaultCookieSerializer();
        cookie.setUseBase64Encoding(false);
        cookie.setRememberMeRequestAttribute(REMEMBER_ME);
        cookie.setCookieName(binder.bind(COOKIE + "name", String.class).orElse(AGENT_COOKIE_NAME));
        binder.bind(COOKIE + "domain", String.class).ifBound(cookie::setDomainName);
        binder.bind(COOKIE + "path", String.class).ifBound(cookie::setCookiePath);
        binder.bind(COOKIE + "http-only", Boolean.class).ifBound(cookie::setUseHttpOnlyCookie);
        binder.bind(COOKIE + "secure", Boolean.class).ifBound(cookie::setUseSecureCookie);
        // Boot 3.2 lacks this setter, so a method reference would fail to link.
        if (binder.bind(COOKIE + "partitioned", Boolean.class).orElse(false)) {
            cookie.setPartitioned(true);
        }
        binder.bind(COOKIE + "same-site", Cookie.SameSite.class).ifBound(sameSite -> cookie.setSameSite(sameSite.attributeValue()));
        seconds(COOKIE + "max-age").ifPresent(age -> cookie.setCookieMaxAge((int) Math.min(age.toSeconds(), Integer.MAX_VALUE)));
        CUSTOMIZERS.stream().filter(name -> ClassUtils.isPresent(name, context.getClassLoader())).forEach(name -> customize(cookie, name));
        return cookie;
    }

    private void customize(DefaultCookieSerializer cookie, String interfaceName) {
        Class<?> type = ClassUtils.resolveClassName(interfaceName, context.getClassLoader());
        Method method = ClassUtils.getMethod(type, "customize", DefaultCookieSerializer.class);
        context.getBeanProvider(type).orderedStream().forEach(customizer -> ReflectionUtils.invokeMethod(method, customizer, cookie));
    }

    private Optional<Duration> seconds(String property) {
        String text = binder.bind(property, String.class).orElse("");
        try {
            return text.isEmpty() ? Optional.empty() : Optional.of(DurationStyle.detectAndParse(text, ChronoUnit.SECONDS));
        } catch (IllegalArgumentException e) {
            throw new InvalidArgumentException(property + " must be a time such as 30m, but is " + Arguments.quote(text));
        }
    }
}
