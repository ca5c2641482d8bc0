package io.tenure.spring.session;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import com.nimbusds.jose.JWSAlgorithm;
import com.nimbusds.jose.JWSHeader;
import com.nimbusds.jose.crypto.RSASSASigner;
import com.nimbusds.jose.jwk.JWKSet;
import com.nimbusds.jose.jwk.RSAKey;
import com.nimbusds.jose.jwk.gen.RSAKeyGenerator;
import com.nimbusds.jwt.JWTClaimsSet;
import com.nimbusds.jwt.SignedJWT;
import com.sun.net.httpserver.HttpServer;
import io.tenure.Tenure;
import io.tenure.testing.TenureServer;
import jakarta.servlet.Filter;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.WebApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.mock.web.MockHttpServletRequest;
import org.springframework.mock.web.MockHttpServletResponse;
import org.springframework.security.config.annotation.web.builders.HttpSecurity;
import org.springframework.security.config.annotation.web.configuration.EnableWebSecurity;
import org.springframework.security.core.context.SecurityContextImpl;
import org.springframework.security.oauth2.client.authentication.OAuth2AuthenticationToken;
import org.springframework.security.oauth2.client.registration.ClientRegistration;
import org.springframework.security.oauth2.client.registration.ClientRegistrationRepository;
import org.springframework.security.oauth2.client.registration.InMemoryClientRegistrationRepository;
import org.springframework.security.oauth2.core.AuthorizationGrantType;
import org.springframework.security.oauth2.core.oidc.OidcIdToken;
import org.springframework.security.oauth2.core.oidc.user.DefaultOidcUser;
import org.springframework.security.web.SecurityFilterChain;

/** Back-channel logouts with Spring Security's default configuration. The test plays the provider. */
class OidcLogoutTest {
    private static final String ISSUER = "https://issuer.example";

    @AutoClose
    private final TenureServer server = TenureServer.start();
    private HttpServer provider;
    private RSAKey key;

    @EnableWebSecurity
    static class Security {
        @Bean
        SecurityFilterChain chain(HttpSecurity http) throws Exception {
            return http.oauth2Login(login -> {}).oidcLogout(logout -> logout.backChannel(channel -> {})).build();
        }
    }

    @BeforeEach
    void publishKey() throws Exception {
        key = new RSAKeyGenerator(2048).generate();
        provider = HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);
        provider.createContext("/", exchange -> {
            exchange.sendResponseHeaders(200, 0);
            exchange.getResponseBody().write(new JWKSet(key).toString().getBytes(UTF_8));
            exchange.close();
        });
        provider.start();
    }

    @AfterEach
    void stopProvider() {
        provider.stop(0);
    }

    @Test
    void aLogoutEndsExactlyTheSessionsThatItNames() {
        String url = "http://127.0.0.1:" + provider.getAddress().getPort() + "/";
        ClientRegistration registration = ClientRegistration.withRegistrationId("sso").clientId("shop").issuerUri(ISSUER).jwkSetUri(url)
                .authorizationGrantType(AuthorizationGrantType.AUTHORIZATION_CODE).authorizationUri(url).tokenUri(url).redirectUri(url)
                .build();
        new WebApplicationContextRunner().withConfiguration(AutoConfigurations.of(TenureSessionAutoConfiguration.class))
                .withBean(Tenure.class, server::client).withUserConfiguration(Security.class)
                .withBean(ClientRegistrationRepository.class, () -> new InMemoryClientRegistrationRepository(registration))
                .withPropertyValues("tenure.web-sessions.namespace=shop", "tenure.web-sessions.lifetime=1h").run(context -> {
                    TenureSessionRepository repository = context.getBean(TenureSessionRepository.class);
                    signIn(repository, ISSUER, "shop", "laptop");
                    String phone = signIn(repository, ISSUER, "shop", "phone");
                    String otherIssuer = signIn(repository, ISSUER + "/other", "shop", "laptop");
                    String otherClient = signIn(repository, ISSUER, "wiki", "laptop");

                    logOut(context, "sid", "laptop");
                    assertThat(repository.findByPrincipalName("alice")).containsOnlyKeys(phone, otherIssuer, otherClient);
                    logOut(context, "sub", "17");
                    assertThat(repository.findByPrincipalName("alice")).containsOnlyKeys(otherIssuer, otherClient);
                    assertThat(context.getBean(SessionEvents.class).isRunning()).isFalse();
                });
    }

    /** The name of the principal is not the subject, and the session gets another ID and lease after the login. */
    private static String signIn(TenureSessionRepository repository, String issuer, String client, String sid) {
        OidcIdToken token = OidcIdToken.withTokenValue("token").issuer(issuer).audience(List.of(client)).subject("17").claim("sid", sid)
                .claim("name", "alice").build();
        var login = new OAuth2AuthenticationToken(new DefaultOidcUser(List.of(), token, "name"), List.of(), "sso");
        TenureSession session = repository.createSession();
        repository.save(session);
        session.setAttribute("SPRING_SECURITY_CONTEXT", new SecurityContextImpl(login));
        repository.save(session);
        session.setMaxInactiveInterval(Duration.ofMinutes(10));
        repository.save(session);
        return session.changeSessionId();
    }

    private void logOut(ApplicationContext context, String claim, String value) throws Exception {
        SignedJWT token = new SignedJWT(new JWSHeader(JWSAlgorithm.RS256), JWTClaimsSet.parse(Map.of(
                "iss", ISSUER, "aud", "shop", "iat", Instant.now().getEpochSecond(), "jti", value, claim, value,
                "exp", Instant.now().plusSeconds(600).getEpochSecond(),
                "events", Map.of("http://schemas.openid.net/event/backchannel-logout", Map.of()))));
        token.sign(new RSASSASigner(key));
        var request = new MockHttpServletRequest("POST", "/logout/connect/back-channel/sso");
        request.addParameter("logout_token", token.serialize());
        var response = new MockHttpServletResponse();
        context.getBean("springSecurityFilterChain", Filter.class).doFilter(request, response, (in, out) -> {});
        assertThat(response.getStatus()).as(response.getContentAsString()).isEqualTo(200);
    }
}
