package io.tenure.spring.config;

import static org.assertj.core.api.Assertions.assertThat;

import com.ulisesbocchio.jasyptspringboot.annotation.EnableEncryptableProperties;
import java.io.IOException;
import java.util.List;
import java.util.Map;
import java.util.function.UnaryOperator;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.cloud.autoconfigure.RefreshAutoConfiguration;
import org.springframework.cloud.context.config.annotation.RefreshScope;
import org.springframework.cloud.context.encrypt.EncryptorFactory;
import org.springframework.cloud.context.refresh.ContextRefresher;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Import;
import org.springframework.core.env.Environment;
import org.springframework.test.util.ReflectionTestUtils;
import org.springframework.util.Assert;

/** Spring Cloud and Jasypt decrypt the items of a set, as they do the values of a file. */
class DecryptionTest extends ImportFixture {
    @RefreshScope
    static class Door {
        private final int pin;

        Door(@Value("${pin}") int pin) {
            this.pin = pin;
        }

        public int pin() {
            return pin;
        }
    }

    @RefreshScope
    static class Safe {
        Safe(@Value("${code:}") String code) {
            Assert.isTrue(code.isEmpty(), "wrong code " + code);
        }
    }

    @Import({Door.class, Safe.class})
    @ImportAutoConfiguration(RefreshAutoConfiguration.class)
    static class WithCloud {}

    @EnableEncryptableProperties
    @Import(WithCloud.class)
    static class WithJasypt {}

    private static String cipher(String text) {
        return "{cipher}" + new EncryptorFactory().create("master").encrypt(text);
    }

    @Test
    void springCloudDecryptsEachVersion() throws IOException {
        followChanges(WithCloud.class, DecryptionTest::cipher, "{cipher}00");
    }

    @Test
    void jasyptDecryptsEachVersion() throws IOException {
        arguments.add("--jasypt.encryptor.password=master");
        try (var other = start(WithJasypt.class, "", "pin=0")) {
            // Its type depends on the version of Jasypt.
            Object encryptor = other.getBean("lazyJasyptStringEncryptor");
            followChanges(WithJasypt.class, text -> "ENC(" + ReflectionTestUtils.invokeMethod(encryptor, "encrypt", text) + ")", "ENC(00)");
        }
    }

    private void followChanges(Class<?> application, UnaryOperator<String> encrypt, String damaged) throws IOException {
        tenure.config("shop").publish(Map.of("pin", encrypt.apply("1"), "keys", List.of("a", encrypt.apply("s3cret"))));
        try (var context = start(application, "tenure:shop", "encrypt.key=master", "file=" + encrypt.apply("own"), "url=x:${keys[1]:}")) {
            Environment environment = context.getEnvironment();
            expectPin(context, 1);
            assertThat(environment.getProperty("url")).isEqualTo("x:s3cret");

            String pin = encrypt.apply("2");
            tenure.config("shop").publish(Map.of("pin", pin, "added", encrypt.apply("s3cret")));
            expectPin(context, 2);
            eventually(() -> assertThat(folder.resolve("copies/shop.json")).content().contains(pin).doesNotContain("s3cret"));
            assertThat(environment.getProperty("url")).isEqualTo("x:");

            Map.of(Map.of("pin", encrypt.apply("s3cret")), "${pin}",
                    Map.of("pin", 9, "unused", damaged), "unused",
                    Map.of("pin", 9, "code", encrypt.apply("s3cret")), "Error creating bean").forEach((items, reason) -> {
                        tenure.config("shop").publish(items);
                        eventually(() -> assertThat(output().lines()).anyMatch(line -> line.contains("keeping") && line.contains(reason)));
                        expectPin(context, 2);
                        context.getBean(ContextRefresher.class).refresh();
                        assertThat(context.getBean(Door.class).pin()).isEqualTo(2);
                        assertThat(environment.getProperty("added")).isEqualTo("s3cret");
                    });

            tenure.config("shop").publish(Map.of("pin", 3));
            expectPin(context, 3);
            assertThat(environment.getProperty("added")).isNull();
            assertThat(environment.getProperty("file")).isEqualTo("own");
            assertThat(output()).doesNotContain("s3cret");
        }
    }

    private static void expectPin(ConfigurableApplicationContext context, int pin) {
        eventually(() -> assertThat(context.getBean(Door.class).pin()).isEqualTo(pin));
    }

    @Test
    void theFirstEncryptedItemCanArriveLater() throws IOException {
        tenure.config("shop").put("pin", "1");
        try (var context = start(WithCloud.class, "tenure:shop", "encrypt.key=master")) {
            tenure.config("shop").put("pin", cipher("2"));
            expectPin(context, 2);
        }
    }

    @Test
    void thePasswordOfTheImportCanBeEncrypted() throws IOException {
        tenure.config("shop").put("pin", 1);
        server.run("user", "add", "root:secret");
        server.run("auth", "enable");
        String login = "tenure.user=root\ntenure.password=" + cipher("secret");
        try (var context = start(WithCloud.class, "tenure:shop", "encrypt.key=master", login)) {
            expectPin(context, 1);
        }
    }
}
