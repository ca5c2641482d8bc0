package io.tenure;

import static java.util.stream.Collectors.toList;
import static org.assertj.core.api.Assertions.assertThat;

import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.io.InputStreamReader;
import java.lang.reflect.Modifier;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.jar.JarEntry;
import java.util.jar.JarFile;
import java.util.stream.Stream;
import javax.xml.xpath.XPathFactory;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.xml.sax.InputSource;

/** The jar conflicts with no other library, and its API hides what it contains. */
class JarTest {
    private static final String HIDDEN = ".*io.tenure.(shaded|internal)\\b.*";

    private static JarFile jar;

    @BeforeAll
    static void open() throws Exception {
        jar = new JarFile(new File(Tenure.class.getProtectionDomain().getCodeSource().getLocation().toURI()));
    }

    @AfterAll
    static void close() throws IOException {
        jar.close();
    }

    @Test
    void itHasOnlyOurNamesAndTheLicences() throws IOException {
        assertThat(files("(?!io/tenure/.*\\.class$|META-INF/services/io.tenure.shaded.).*")).containsExactlyInAnyOrder(
                "META-INF/MANIFEST.MF", "META-INF/LICENSE", "META-INF/NOTICE",
                "META-INF/LICENSE-hpack", "META-INF/LICENSE-protobuf", "META-INF/LICENSE-slf4j");
        assertThat(files("io/tenure/(etcd|v1)/.*")).isEmpty();
        assertThat(jar.getManifest().getMainAttributes().getValue("Automatic-Module-Name")).isEqualTo("io.tenure");
    }

    @Test
    void theNoticeNamesEachLibrary() throws IOException {
        String notice = String.join("\n", lines("META-INF/NOTICE"));
        assertThat(files("io/tenure/shaded/(?!v1/).*").stream()
                .map(name -> name.replaceFirst("io/tenure/shaded/((io/|com/google/)?\\w+).*", "($1)")).distinct())
                .isNotEmpty().allMatch(notice::contains);
    }

    @Test
    void servicesAreMerged() throws IOException {
        assertThat(lines("META-INF/services/io.tenure.shaded.io.grpc.NameResolverProvider")).contains(
                "io.tenure.shaded.io.grpc.internal.DnsNameResolverProvider", "io.tenure.shaded.io.grpc.netty.UdsNameResolverProvider");
    }

    @Test
    void nettyCannotFindOtherLoggers() throws IOException {
        assertThat(files(".*/netty/util/internal/logging/.*")).isNotEmpty().allSatisfy(
                name -> assertThat(String.join("", lines(name))).doesNotContainPattern("(?<!shaded/)org/(slf4j|apache)"));
    }

    @Test
    void itNeedsNoOtherJar() throws Exception {
        assertThat(ClassLoader.getSystemResource("io/grpc/Status.class")).isNull();
        String inherited = "//*[local-name()='dependency'][not(*[local-name()='scope'][.='test' or .='provided'])]";
        assertThat(XPathFactory.newInstance().newXPath().evaluate(inherited, new InputSource("dependency-reduced-pom.xml"))).isEmpty();
    }

    @Test
    void publicSignaturesHaveOnlyPublicTypes() throws ClassNotFoundException {
        for (String name : files("io/tenure/(?!shaded/|internal/).*")) {
            Class<?> type = Class.forName(name.replace(".class", "").replace('/', '.'), false, Tenure.class.getClassLoader());
            if (Modifier.isPublic(type.getModifiers())) {
                assertThat(leaks(type)).as(name).isEmpty();
            }
        }
    }

    @Test
    void theCheckOfSignaturesFindsLeaks() throws ClassNotFoundException {
        assertThat(leaks(Class.forName("io.tenure.internal.net.Rpc"))).anyMatch(signature -> signature.contains("RangeRequest"));
    }

    private static List<String> leaks(Class<?> type) {
        List<String> signatures = new ArrayList<>();
        signatures.add("public extends " + type.getGenericSuperclass());
        Stream.of(type.getGenericInterfaces()).forEach(parent -> signatures.add("public implements " + parent));
        Stream.of(type.getDeclaredConstructors()).forEach(constructor -> signatures.add(constructor.toGenericString()));
        Stream.of(type.getDeclaredMethods()).forEach(method -> signatures.add(method.toGenericString()));
        Stream.of(type.getDeclaredFields()).forEach(field -> signatures.add(field.toGenericString()));
        return signatures.stream().filter(signature -> signature.matches("(public|protected) " + HIDDEN)).collect(toList());
    }

    private static List<String> files(String pattern) {
        return jar.stream().map(JarEntry::getName).filter(name -> !name.endsWith("/") && name.matches(pattern)).collect(toList());
    }

    private static List<String> lines(String name) throws IOException {
        try (InputStreamReader reader = new InputStreamReader(jar.getInputStream(jar.getEntry(name)), StandardCharsets.ISO_8859_1)) {
            return new BufferedReader(reader).lines().collect(toList());
        }
    }
}
