package io.tenure.spring.session;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.InvalidArgumentException;
import io.tenure.LeaseFilter;
import io.tenure.LeaseInfo;
import io.tenure.Tenure;
import io.tenure.testing.TenureServer;
import io.tenure.web.WebContent;
import io.tenure.web.WebSessionEndedException;
import io.tenure.web.WebSessionId;
import io.tenure.web.WebToken;
import jakarta.persistence.ElementCollection;
import jakarta.persistence.Entity;
import jakarta.persistence.FetchType;
import jakarta.persistence.Id;
import jakarta.persistence.ManyToOne;
import jakarta.servlet.Filter;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.validation.constraints.Email;
import java.io.File;
import java.io.IOException;
import java.io.Serializable;
import java.math.BigDecimal;
import java.time.DayOfWeek;
import java.time.Duration;
import java.time.Instant;
import java.util.AbstractMap;
import java.util.ArrayList;
import java.util.BitSet;
import java.util.Collection;
import java.util.EnumSet;
import java.util.GregorianCalendar;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import java.util.TimeZone;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import org.hibernate.validator.constraints.ISBN;
import org.hibernate.validator.constraints.Normalized;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.boot.autoconfigure.AutoConfigurationPackages;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.FilteredClassLoader;
import org.springframework.boot.test.context.runner.WebApplicationContextRunner;
import org.springframework.context.ApplicationContext;
import org.springframework.core.OverridingClassLoader;
import org.springframework.data.domain.PageImpl;
import org.springframework.data.domain.PageRequest;
import org.springframework.data.domain.Sort;
import org.springframework.mock.web.MockHttpServletRequest;
import org.springframework.mock.web.MockHttpServletResponse;
import org.springframework.security.authentication.AnonymousAuthenticationToken;
import org.springframework.security.authentication.InternalAuthenticationServiceException;
import org.springframework.security.authentication.UsernamePasswordAuthenticationToken;
import org.springframework.security.core.authority.AuthorityUtils;
import org.springframework.security.core.context.SecurityContextImpl;
import org.springframework.session.MapSessionRepository;
import org.springframework.session.Session;
import org.springframework.session.web.http.HeaderHttpSessionIdResolver;
import org.springframework.session.web.http.HttpSessionIdResolver;
import org.springframework.session.web.http.SessionRepositoryFilter;
import org.springframework.util.LinkedCaseInsensitiveMap;
import org.springframework.validation.BeanPropertyBindingResult;
import org.springframework.validation.BindingResult;
import org.springframework.validation.beanvalidation.LocalValidatorFactoryBean;

/** The repository, its attributes and its settings, without a servlet container. */
class SessionRepositoryTest {
    private static final String ALLOWED = "tenure.web-sessions.allowed-classes";
    private static final AtomicInteger CARTS_BUILT = new AtomicInteger();
    private static TenureServer server;
    private static Tenure tenure;
    private static TenureSessionRepository repository;

    record Cart(String item) implements Serializable {
        Cart {
            CARTS_BUILT.incrementAndGet();
        }
    }

    record Coupon(String code) implements Serializable {}

    record Form(@Email String email, @ISBN String book, @Normalized String name) implements Serializable {}

    @Entity(name = "Customer")
    static class Customer implements Serializable {
        private static final long serialVersionUID = 1;

        @Id long id;
        @ManyToOne(fetch = FetchType.LAZY) Customer referrer;

        @ElementCollection(fetch = FetchType.EAGER)
        @SuppressWarnings("serial")
        Set<String> roles = new HashSet<>(Set.of("buyer"));
    }

    /** Makes Spring create the filter before it has registered ordinary post-processors. */
    record Early(SessionRepositoryFilter<?> filter) implements BeanPostProcessor {}

    @BeforeAll
    static void start() {
        server = TenureServer.start();
        tenure = Tenure.builder().endpoints(server.endpoint()).requestTimeout(Duration.ofSeconds(60)).build();
        repository = repositoryOf(application());
    }

    @AfterAll
    static void stop() {
        tenure.close();
        server.close();
    }

    private static WebApplicationContextRunner application(String... properties) {
        return new WebApplicationContextRunner().withConfiguration(AutoConfigurations.of(TenureSessionAutoConfiguration.class))
                .withPropertyValues("tenure.web-sessions.namespace=shop")
                .withInitializer(context -> context.getBeanFactory().registerSingleton("tenure", tenure)).withPropertyValues(properties);
    }

    private static TenureSessionRepository repositoryOf(WebApplicationContextRunner application) {
        AtomicReference<TenureSessionRepository> found = new AtomicReference<>();
        application.run(context -> found.set(context.getBean(TenureSessionRepository.class)));
        return found.get();
    }

    private static String save(TenureSessionRepository target, Object value) {
        TenureSession session = target.createSession();
        session.setAttribute("value", value);
        target.save(session);
        return session.getId();
    }

    private static Object load(TenureSessionRepository source, String id) {
        return source.findById(id).getAttribute("value");
    }

    /** The body of the response is the ID of the session. */
    private static MockHttpServletResponse visit(ApplicationContext context, String token) throws Exception {
        var request = new MockHttpServletRequest();
        var response = new MockHttpServletResponse();
        request.addHeader("X-Auth-Token", token);
        Filter filter = context.getBean(SessionRepositoryFilter.class);
        filter.doFilter(request, response, (in, out) -> out.getWriter().print(((HttpServletRequest) in).getSession().getId()));
        return response;
    }

    @Test
    void changingAnEndedSessionFailsAndDoesNotRecreateIt() {
        String id = save(repository, "old");
        TenureSession changed = repository.findById(id);
        TenureSession rotated = repository.findById(id);
        TenureSession read = repository.findById(id);
        TenureSession surplus = repository.findById(id);
        repository.deleteById(id);
        assertThat(read.<String>getAttribute("value")).isEqualTo("old");
        repository.save(read);
        changed.setAttribute("value", "new");
        assertThatThrownBy(() -> repository.save(changed)).isInstanceOf(WebSessionEndedException.class);
        rotated.changeSessionId();
        surplus.setAttribute(Principals.EXPIRED, true);
        for (TenureSession session : List.of(changed, rotated, surplus)) {
            repository.save(session);
            assertThat(session.isExpired()).isTrue();
            assertThat(repository.findById(session.getId())).isNull();
        }
    }

    @Test
    void concurrentRequestsKeepEachOthersChanges() {
        String id = save(repository, "old");
        TenureSession first = repository.findById(id);
        TenureSession second = repository.findById(id);
        first.setAttribute("first", 1);
        first.removeAttribute("value");
        first.setMaxInactiveInterval(Duration.ofHours(1));
        second.setAttribute("second", second.getAttribute("value"));
        repository.save(first);
        repository.save(second);
        repository.save(second);
        TenureSession merged = repository.findById(id);
        assertThat(merged.getAttributeNames()).containsExactlyInAnyOrder("first", "second");
        assertThat(merged.getMaxInactiveInterval()).hasHours(1);
        assertThat(merged.getCreationTime()).isEqualTo(first.getCreationTime());
    }

    @Test
    void aRequestWithoutChangesWritesNothing() {
        TenureSession session = repository.findById(save(repository, 1));
        session.setLastAccessedTime(Instant.now());
        session.setAttribute("value", 1);
        repository.save(session);
        assertThat(tenure.get("/web-sessions/shop/sessions/" + session.getId()).version()).isEqualTo(1);
    }

    @Test
    void anObjectThatIsChangedInPlaceIsSavedEachTime() {
        TenureSession session = repository.findById(save(repository, new ArrayList<String>()));
        List<String> cart = session.getAttribute("value");
        for (String item : List.of("tea", "milk")) {
            cart.add(item);
            repository.save(session);
            assertThat(load(repository, session.getId())).isEqualTo(cart);
        }
    }

    @Test
    void aRequestThatOnlyReadsAnObjectDoesNotUndoAChange() {
        // This map is smaller after it was read, so it has other bytes.
        Map<String, Integer> counts = new HashMap<>(1024);
        counts.put("tea", 1);
        String id = save(repository, counts);
        TenureSession reader = repository.findById(id);
        TenureSession writer = repository.findById(id);
        reader.setAttribute("theme", reader.getAttribute("value").toString());
        writer.<Map<String, Integer>>getAttribute("value").put("tea", 2);
        repository.save(writer);
        repository.save(reader);
        assertThat(load(repository, id)).isEqualTo(Map.of("tea", 2));
    }

    @Test
    void theClassesOfTheApplicationNeedNoSetting() {
        TenureSessionRepository own = repositoryOf(application().withInitializer(
                context -> AutoConfigurationPackages.register((BeanDefinitionRegistry) context.getBeanFactory(), "io.tenure.spring")));
        assertThat(load(own, save(own, new Coupon("tea")))).isEqualTo(new Coupon("tea"));
        assertThatThrownBy(() -> save(own, new File("tea"))).hasMessageContainingAll("java.io.File", ALLOWED);
    }

    @Test
    void anEntityCanHaveCollectionsAndLazyAssociations() {
        var settings = new org.hibernate.cfg.Configuration().addAnnotatedClass(Customer.class)
                .setProperty("hibernate.connection.url", "jdbc:h2:mem:customers").setProperty("hibernate.hbm2ddl.auto", "create");
        try (var database = settings.buildSessionFactory()) {
            Customer first = new Customer();
            Customer second = new Customer();
            second.id = 1;
            second.referrer = first;
            database.inTransaction(session -> List.of(first, second).forEach(session::persist));
            TenureSessionRepository own = repositoryOf(application(ALLOWED + "=" + Customer.class.getName()));
            String id = save(own, database.fromTransaction(session -> session.find(Customer.class, 1L)));
            assertThat(((Customer) load(own, id)).roles).containsExactly("buyer");
        }
    }

    @Test
    void ordinaryValuesKeepTheirClasses() {
        for (Object value : List.of("text", "\ud800", true, 1, 2L, 0.5, BigDecimal.TEN, Instant.EPOCH, Locale.CHINA, new byte[] {1},
                new String[] {"a"}, List.of(1), Map.of("@java", "x"), new ConcurrentHashMap<>(Map.of(1, 2)), new TreeSet<>(Set.of("a")),
                EnumSet.of(DayOfWeek.MONDAY), TimeZone.getTimeZone("Asia/Shanghai"), new BitSet(), new Properties(),
                new GregorianCalendar(2026, 0, 1), new AbstractMap.SimpleEntry<>(1, 2), new LinkedCaseInsensitiveMap<>(),
                new PageImpl<>(List.of(1), PageRequest.of(0, 1, Sort.by("name")), 1))) {
            assertThat(load(repository, save(repository, value))).isEqualTo(value).hasSameClassAs(value);
        }
        var failure = new InternalAuthenticationServiceException("no database", new IOException("down"));
        assertThat((Throwable) load(repository, save(repository, failure))).hasSameClassAs(failure).cause().hasMessageContaining("down");
    }

    @Test
    void theErrorsOfAFormCanHaveTheOptionsOfConstraints() {
        Form form = new Form("no address", "no number", "e\u0301");
        BindingResult errors = new BeanPropertyBindingResult(form, "form");
        try (var validator = new LocalValidatorFactoryBean()) {
            validator.afterPropertiesSet();
            validator.validate(form, errors);
        }
        TenureSessionRepository forms = repositoryOf(application(ALLOWED + "=" + Form.class.getName()));
        assertThat(((BindingResult) load(forms, save(forms, errors))).getAllErrors()).hasSize(3);
    }

    /** Spring records the types if it cannot call the constructor of a form. */
    @Test
    void theErrorsOfAFormCanHaveTheTypesOfFields() {
        for (Class<?> type : List.of(int.class, boolean.class, Collection.class, List.class, Set.class, Map.class, Optional.class)) {
            BindingResult errors = new BeanPropertyBindingResult(null, "form");
            errors.recordFieldValue("field", type, "text");
            assertThat(((BindingResult) load(repository, save(repository, errors))).getFieldType("field")).isEqualTo(type);
        }
    }

    @Test
    void storedDataSelectsOnlyAllowedClasses() {
        List<Cart> carts = List.of(new Cart("tea"));
        assertThatThrownBy(() -> save(repository, carts)).isInstanceOf(InvalidArgumentException.class)
                .hasMessageContainingAll("\"value\"", Cart.class.getName(), ALLOWED);
        TenureSessionRepository trusting = repositoryOf(application(ALLOWED + "=io.tenure.**"));
        String id = save(trusting, carts);
        assertThat(load(trusting, id)).isEqualTo(carts);
        int built = CARTS_BUILT.get();
        assertThat(load(repository, id)).isNull();
        assertThat(load(repositoryOf(application(ALLOWED + "=io.tenure.*,io.ten.**,io.tenure.spring.session.Session")), id)).isNull();
        assertThat(CARTS_BUILT).hasValue(built);
    }

    @Test
    void attributesUseTheClassLoaderOfTheApplication() {
        ClassLoader loader = new OverridingClassLoader(getClass().getClassLoader()) {
            @Override
            protected boolean isEligibleForOverriding(String name) {
                return name.startsWith(SessionRepositoryTest.class.getName());
            }
        };
        TenureSessionRepository reloaded = repositoryOf(application(ALLOWED + "=" + Coupon.class.getName()).withClassLoader(loader));
        assertThat(load(reloaded, save(reloaded, new Coupon("tea"))).getClass().getClassLoader()).isSameAs(loader);
    }

    @Test
    void badValuesAndSettingsAreRefused() {
        Map.of(new Object(), "Serializable", new byte[60_000], "large data", new byte[700_000], "large data").forEach((value, advice) ->
                assertThatThrownBy(() -> save(repository, value)).isInstanceOf(InvalidArgumentException.class)
                        .hasMessageContaining(advice));
        assertThatThrownBy(() -> repository.createSession().setAttribute("@spring", 1)).hasMessageContaining("reserved");
        for (String property : List.of(ALLOWED, "spring.session.timeout")) {
            application(property + "=*").run(context -> assertThat(context).getFailure().rootCause().hasMessageContaining(property));
        }
    }

    @Test
    void sessionsOfOtherLanguagesKeepTheirUserAndData() {
        WebContent content = WebContent.of("gopher").with("value", List.of("tea")).with("damaged", Map.of("@java", "?"));
        WebSessionId id = tenure.webSessions("shop").create(WebToken.random(), content).id();
        TenureSession session = repository.findById(id.toString());
        assertThat(session.getAttributeNames()).containsExactly("value");
        session.setAttribute("theme", "dark");
        repository.save(session);
        assertThat(tenure.webSessions("shop").get(id).content().with("@spring", null)).isEqualTo(content.with("theme", "dark"));
    }

    @Test
    void anUnfinishedLoginHasNoUser() {
        TenureSession session = repository.createSession();
        var login = UsernamePasswordAuthenticationToken.unauthenticated("alice", "");
        session.setAttribute("SPRING_SECURITY_CONTEXT", new SecurityContextImpl(login));
        repository.save(session);
        assertThat(session.getUser()).isEmpty();
    }

    @Test
    void anAnonymousVisitorHasNoUser() {
        TenureSession session = repository.createSession();
        var visitor = new AnonymousAuthenticationToken("key", "anonymousUser", AuthorityUtils.createAuthorityList("ROLE_ANONYMOUS"));
        session.setAttribute("SPRING_SECURITY_CONTEXT", new SecurityContextImpl(visitor));
        repository.save(session);
        assertThat(session.getUser()).isEmpty();
    }

    @Test
    void aNegativeTimeoutNeverExpiresAndZeroEndsTheSession() {
        var endless = repositoryOf(application("spring.session.timeout=-1", "server.servlet.session.timeout=5m"));
        TenureSession session = endless.findById(save(endless, 1));
        assertThat(session.getMaxInactiveInterval()).isNegative();
        session.setMaxInactiveInterval(Duration.ZERO);
        endless.save(session);
        assertThat(endless.findById(session.getId())).isNull();
    }

    @Test
    void thePropertiesForTimesAndTheCookieApply() {
        String cookie = "server.servlet.session.cookie.";
        application("server.servlet.session.timeout=7200", "tenure.web-sessions.lifetime=1h", cookie + "name=sid", cookie + "path=/shop",
                cookie + "secure=true", cookie + "http-only=false", cookie + "same-site=strict", cookie + "max-age=1m").run(context -> {
                    MockHttpServletResponse response = visit(context, "");
                    assertThat(response.getHeader("Set-Cookie")).startsWith("sid=").doesNotContain("HttpOnly")
                            .contains("Path=/shop", "Secure", "SameSite=Strict", "Max-Age=60");
                    String key = "/web-sessions/shop/sessions/" + response.getContentAsString();
                    LeaseInfo lease = tenure.leases(LeaseFilter.live().keyPrefix(key)).get(0);
                    assertThat(lease.ttl()).hasHours(2);
                    assertThat(lease.remaining()).isLessThanOrEqualTo(Duration.ofHours(1));
                });
    }

    @Test
    void aResolverOfTheApplicationAcceptsOnlyTokens() {
        application().withBean(HttpSessionIdResolver.class, HeaderHttpSessionIdResolver::xAuthToken).run(context -> {
            MockHttpServletResponse first = visit(context, "");
            String id = first.getContentAsString();
            assertThat(visit(context, first.getHeader("X-Auth-Token")).getContentAsString()).isEqualTo(id);
            assertThat(visit(context, id).getContentAsString()).isNotEqualTo(id);
        });
    }

    @Test
    void theCookieIsNotTheIdIfAPostProcessorNeedsTheFilter() {
        application().withUserConfiguration(Early.class).run(context -> {
            MockHttpServletResponse response = visit(context, "");
            assertThat(response.getHeader("Set-Cookie")).startsWith("session=").doesNotContain(response.getContentAsString());
        });
    }

    @Test
    void theConfigurationBacksOff() {
        for (var application : List.of(application("tenure.web-sessions.enabled=false"),
                application().withClassLoader(new FilteredClassLoader(Session.class)),
                application().withBean(MapSessionRepository.class, () -> new MapSessionRepository(new HashMap<>())))) {
            application.run(context ->
                    assertThat(context).doesNotHaveBean(TenureSessionRepository.class).doesNotHaveBean(SessionRepositoryFilter.class));
        }
    }
}
