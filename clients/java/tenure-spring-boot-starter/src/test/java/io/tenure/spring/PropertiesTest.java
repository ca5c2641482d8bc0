package io.tenure.spring;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.InvalidArgumentException;
import io.tenure.LeaseFilter;
import io.tenure.LeaseInfo;
import io.tenure.LeaseSpec;
import io.tenure.PermissionException;
import io.tenure.Tenure;
import io.tenure.spring.integration.TenureLockRegistry;
import io.tenure.testing.TenureServer;
import java.io.IOException;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.zip.ZipEntry;
import java.util.zip.ZipOutputStream;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.io.Resource;
import org.springframework.core.io.support.PathMatchingResourcePatternResolver;
import org.springframework.integration.support.locks.LockRegistry;

/** The properties reach the client, and wrong ones stop the start. */
class PropertiesTest {
    @AutoClose
    private final TenureServer server = TenureServer.start();

    @Test
    void theSessionHasTheNameOfTheApplication() {
        Applications.on(server).withPropertyValues("spring.application.name=shop").run(context -> {
            Tenure tenure = context.getBean(Tenure.class);
            tenure.lock("a").acquire().close();
            LeaseInfo session = tenure.leases(LeaseFilter.live()).get(0);
            assertThat(session.holder()).startsWith("shop@");
            assertThat(session.ttl()).hasMinutes(5);
        });
    }

    @Test
    void aLimitedUserLogsIn() {
        server.run("role", "add", "shop");
        server.run("role", "grant-permission", "shop", "readwrite", "shedlock/", "--prefix");
        server.run("user", "add", "shop:secret", "--role", "shop");
        server.run("user", "add", "root:other");
        server.run("auth", "enable");
        Applications.on(server).withPropertyValues("tenure.user=shop", "tenure.password=secret").run(context -> {
            Duration hour = Duration.ofHours(1);
            context.getBean(LockProvider.class).lock(new LockConfiguration(ClockProvider.now(), "job", hour, hour)).orElseThrow()
                    .extend(hour, hour).orElseThrow().unlock();
            assertThat(context.getBean(Tenure.class).ping()).isNotEmpty();
            assertThatThrownBy(context.getBean(LockRegistry.class).obtain("a")::tryLock).isInstanceOf(PermissionException.class);
            assertThat(context.getBean(TenureProperties.class).toString()).doesNotContain("secret");
        });
    }

    @Test
    void mutualTlsWorksWithFilesAndWithABundle(@TempDir Path folder) {
        String certs = folder + "/certs/";
        server.run("cert", "init", "n1=127.0.0.1", "--client", "shop", "--dir", certs);
        try (TenureServer secured = TenureServer.start("--listen-client-urls=https://127.0.0.1:0", "--cert-file=" + certs + "n1.pem",
                "--key-file=" + certs + "n1.key", "--trusted-ca-file=" + certs + "ca.pem")) {
            Applications.on(secured).withPropertyValues("tenure.ssl.ca-file=" + certs + "ca.pem",
                    "tenure.ssl.cert-file=" + certs + "shop.pem", "tenure.ssl.key-file=" + certs + "shop.key")
                    .run(context -> context.getBean(Tenure.class).ping());
            String bundle = "spring.ssl.bundle.pem.db.";
            Applications.on(secured).withPropertyValues("tenure.ssl.bundle=db", bundle + "truststore.certificate=file:" + certs + "ca.pem",
                    bundle + "keystore.certificate=file:" + certs + "shop.pem", bundle + "keystore.private-key=file:" + certs + "shop.key")
                    .run(context -> context.getBean(Tenure.class).ping());
        }
    }

    @Test
    void refusesWrongSettings() {
        assertRefused("set tenure.endpoints", "tenure.endpoints=");
        assertRefused("tenure.password", "tenure.user=shop");
        assertRefused("tenure.ssl.key-file", "tenure.ssl.cert-file=shop.pem");
        assertRefused("not both", "tenure.ssl.bundle=db", "tenure.ssl.ca-file=ca.pem");
        assertRefused("cannot read classpath:missing.pem", "tenure.ssl.ca-file=classpath:missing.pem");
        assertRefused("close timeout", "tenure.close-timeout=-1s");
        assertRefused("100 ms", "tenure.session-ttl=10");
        assertRefused("tenure.lock.wait-for", "tenure.lock.wait-for=-1s");
    }

    private void assertRefused(String reason, String... properties) {
        Applications.on(server).withPropertyValues(properties)
                .run(context -> assertThat(NestedExceptionUtils.getMostSpecificCause(context.getStartupFailure()))
                        .isInstanceOf(InvalidArgumentException.class).hasMessageContaining(reason));
    }

    @Test
    void theApplicationCanChangeOrReplaceTheClient() {
        Applications.on(server).withBean(TenureBuilderCustomizer.class, () -> builder -> builder.holder("mine")).run(context -> assertThat(
                context.getBean(Tenure.class).grantDetached(LeaseSpec.ttl(Duration.ofHours(1))).holder()).isEqualTo("mine"));
        Applications.on(server).withBean("own", Tenure.class, server::client)
                .run(context -> assertThat(context).hasSingleBean(Tenure.class).hasSingleBean(TenureLockRegistry.class));
    }

    @Test
    void idesFindDescriptions() throws IOException {
        Resource[] files = new PathMatchingResourcePatternResolver().getResources("classpath*:META-INF/spring-configuration-metadata.json");
        StringBuilder all = new StringBuilder();
        for (Resource file : files) {
            all.append(file.getContentAsString(UTF_8));
        }
        assertThat(List.of("tenure.ssl.ca-file", "Addresses of all members")).allMatch(text -> all.indexOf(text) >= 0);
    }

    @Test
    void readsCertificatesFromAJar(@TempDir Path folder) throws IOException {
        String certs = folder + "/certs/";
        server.run("cert", "init", "n1=127.0.0.1", "--client", "shop", "--dir", certs);
        Path jar = folder.resolve("shop.jar");
        try (ZipOutputStream entries = new ZipOutputStream(Files.newOutputStream(jar))) {
            for (String name : Arrays.asList("ca.pem", "shop.pem")) {
                entries.putNextEntry(new ZipEntry("tls/" + name));
                Files.copy(Paths.get(certs, name), entries);
            }
        }
        try (URLClassLoader loader = new URLClassLoader(new URL[] {jar.toUri().toURL()}, getClass().getClassLoader());
                TenureServer secured = TenureServer.start("--listen-client-urls=https://127.0.0.1:0", "--cert-file=" + certs + "n1.pem",
                        "--key-file=" + certs + "n1.key", "--trusted-ca-file=" + certs + "ca.pem")) {
            Applications.on(secured).withClassLoader(loader)
                    .withPropertyValues("tenure.ssl.ca-file=classpath:tls/ca.pem", "tenure.ssl.cert-file=classpath:/tls/shop.pem",
                            "tenure.ssl.key-file=file:" + certs + "shop.key")
                    .run(context -> context.getBean(Tenure.class).ping());
        }
    }
}
