package io.tenure.spring.session;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import io.tenure.Tenure;
import io.tenure.testing.TenureServer;
import io.tenure.web.WebToken;
import java.io.IOException;
import java.io.Serializable;
import java.net.URI;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.Principal;
import java.time.Duration;
import java.util.Base64;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.security.core.userdetails.User;
import org.springframework.security.core.userdetails.UserDetailsService;
import org.springframework.session.security.SpringSessionBackedSessionRegistry;
import org.springframework.ui.Model;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.context.annotation.SessionScope;
import org.springframework.web.servlet.mvc.support.RedirectAttributes;
import org.springframework.web.servlet.view.RedirectView;

/** Spring Security's default login in a real application, and the agent's checks of its sessions. */
class FormLoginTest {
    private static TenureServer server;
    private static Process agent;
    private static URI agentUrl;
    private static ConfigurableApplicationContext application;
    private static TenureSessionRepository repository;

    static class Cart implements Serializable {
        private static final long serialVersionUID = 1;
        private int items;

        public int add() {
            return ++items;
        }

        public void clear() {
            items = 0;
        }
    }

    @EnableAutoConfiguration
    @RestController
    static class Shop {
        @Bean
        UserDetailsService users() {
            return name -> User.withUsername(name).password("{noop}secret").roles("CUSTOMER").build();
        }

        @Bean(destroyMethod = "clear")
        @SessionScope
        Cart cart() {
            return new Cart();
        }

        @GetMapping("/add")
        void add() {
            application.getBean(Cart.class).add();
        }

        @GetMapping("/account")
        String account(Principal user, Model model) {
            return user.getName() + model.asMap().getOrDefault("notice", "");
        }

        @GetMapping("/order")
        RedirectView order(RedirectAttributes redirect) {
            redirect.addFlashAttribute("notice", " has ordered");
            return new RedirectView("/account");
        }
    }

    @BeforeAll
    static void start(@TempDir Path directory) throws IOException {
        server = TenureServer.start();
        application = new SpringApplicationBuilder(Shop.class).properties("tenure.endpoints=" + server.endpoint(),
                "tenure.web-sessions.namespace=shop",
                "tenure.request-timeout=60s", "server.address=127.0.0.1", "server.port=0", "spring.main.banner-mode=off").run();
        repository = application.getBean(TenureSessionRepository.class);
        startAgent(directory);
    }

    private static void startAgent(Path directory) throws IOException {
        server.run("cache", "allow", "/web-sessions/shop/sessions/");
        Path log = directory.resolve("log");
        var command = new ProcessBuilder(System.getenv().getOrDefault("TENURE_BIN", "tenure"), "agent", "--endpoints=" + server.endpoint(),
                "--state-dir=" + directory.resolve("state"), "--listen=127.0.0.1:0", "--dns=off", "--strict-sessions", "--log-format=json");
        command.environment().keySet().removeIf(name -> name.matches("(TENURE|ETCDCTL)_.*"));
        agent = command.redirectErrorStream(true).redirectOutput(log.toFile()).start();
        Pattern url = Pattern.compile("\"http\":\"([^\"]+)\"");
        Matcher found = await().atMost(Duration.ofSeconds(60)).until(() -> url.matcher(Files.readString(log)), Matcher::find);
        agentUrl = URI.create(found.group(1));
    }

    @AfterAll
    static void stop() throws InterruptedException {
        if (agent != null) {
            agent.destroyForcibly().waitFor();
        }
        if (application != null) {
            application.close();
        }
        server.close();
    }

    private static Browser browser(String cookie) {
        return new Browser(URI.create("http://127.0.0.1:" + application.getEnvironment().getProperty("local.server.port")), cookie);
    }

    private static Browser signIn(String user) throws Exception {
        Browser browser = browser("");
        browser.submit("/login", "password=secret&username=" + user);
        assertThat(browser.get("/account").body()).isEqualTo(user);
        return browser;
    }

    /** On a busy machine, the agent's cache can be unavailable for a moment. */
    private static HttpResponse<String> check(String cookie) {
        return await().atMost(Duration.ofSeconds(60))
                .until(() -> new Browser(agentUrl, cookie).get("/api/v1/namespaces/shop/session/check"),
                        response -> response.statusCode() != 503);
    }

    private static void assertSignedOut(String cookie) throws Exception {
        assertThat(check(cookie).statusCode()).isEqualTo(401);
        assertThat(browser(cookie).get("/account").headers().firstValue("Location").orElseThrow()).endsWith("/login");
    }

    @Test
    void aVisitorSignsInAndOut() throws Exception {
        Browser browser = browser("");
        assertThat(browser.get("/account?tab=2").statusCode()).isEqualTo(302);
        String anonymous = browser.cookie;
        assertThat(browser.submit("/login", "username=alice&password=wrong")).endsWith("/login?error");
        assertThat(check(anonymous).statusCode()).isEqualTo(401);

        assertThat(browser.submit("/login", "username=alice&password=secret")).contains("/account?tab=2");
        String token = browser.cookie;
        assertSignedOut(anonymous);
        assertThat(check(token).headers().firstValue("Tenure-User")).hasValue("alice");
        assertThat(repository.findByPrincipalName("alice")).containsOnlyKeys(WebToken.tryParse(token).id().toString());

        browser.get("/order");
        assertThat(browser.get("/account").body()).isEqualTo("alice has ordered");
        assertThat(browser.post("/logout", "_csrf=wrong").statusCode()).isEqualTo(403);
        assertThat(browser.get("/account").body()).isEqualTo("alice");

        assertThat(browser.submit("/logout", "")).endsWith("/login?logout");
        assertThat(browser.cookie).isEmpty();
        assertSignedOut(token);
        assertThat(repository.findByPrincipalName("alice")).isEmpty();
    }

    @Test
    void aSessionScopedBeanCanHaveADestroyMethod() throws Exception {
        Browser browser = signIn("erin");
        assertThat(browser.get("/add").statusCode()).isEqualTo(200);
        assertThat(browser.get("/add").statusCode()).isEqualTo(200);
        Cart cart = repository.findById(WebToken.tryParse(browser.cookie).id().toString()).getAttribute("scopedTarget.cart");
        assertThat(cart.items).isEqualTo(2);
    }

    @Test
    void theClusterHasNoPasswordAndNotTheTokenOfALogin() throws Exception {
        Browser browser = browser("");
        browser.get("/login");
        browser.get("/account");
        String anonymous = browser.cookie;
        browser.submit("/login", "username=dave&password=mistyped");
        assertThat(serialized(anonymous)).contains("BadCredentials", "SavedRequest").doesNotContain("mistyped");
        browser.submit("/login", "username=dave&password=secret");
        assertThat(serialized(browser.cookie)).contains("dave").doesNotContain("secret", browser.cookie);
    }

    private static String serialized(String cookie) {
        String json = application.getBean(Tenure.class).get("/web-sessions/shop/sessions/" + WebToken.tryParse(cookie).id()).text();
        return Pattern.compile("\"@java\":\"([^\"]+)").matcher(json).results()
                .map(entry -> new String(Base64.getDecoder().decode(entry.group(1)), UTF_8)).reduce(json, String::concat);
    }

    @Test
    void aListedIdDoesNotAuthenticateButCanEndItsSession() throws Exception {
        Browser browser = signIn("bob");
        String id = server.run("session", "ls", "--namespace=shop", "bob", "-o", "name").trim();
        assertThat(repository.findByPrincipalName("bob")).containsOnlyKeys(id);
        assertSignedOut(id);
        assertSignedOut(Base64.getEncoder().encodeToString(id.getBytes(UTF_8)));
        repository.deleteById(id);
        assertSignedOut(browser.cookie);
    }

    @Test
    void theAgentRefusesASessionThatTheRegistryHasExpired() throws Exception {
        Browser browser = signIn("carol");
        var registry = new SpringSessionBackedSessionRegistry<>(repository);
        var session = registry.getAllSessions("carol", false).get(0);
        session.expireNow();
        assertThat(registry.getSessionInformation(session.getSessionId()).isExpired()).isTrue();
        assertThat(check(browser.cookie).statusCode()).isEqualTo(401);
    }
}
