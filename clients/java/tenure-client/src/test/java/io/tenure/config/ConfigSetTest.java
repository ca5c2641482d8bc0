package io.tenure.config;

import static io.tenure.support.Refusals.assertInvalid;
import static io.tenure.support.Waiting.eventually;
import static java.time.Duration.ofSeconds;
import static java.util.Collections.singletonMap;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.tenure.NotFoundException;
import io.tenure.PermissionException;
import io.tenure.Tenure;
import io.tenure.Txn;
import io.tenure.UnavailableException;
import io.tenure.internal.config.ConfigFile;
import io.tenure.support.Auth;
import io.tenure.support.Proxy;
import io.tenure.support.SharedServer;
import io.tenure.support.Waiting;
import io.tenure.testing.TenureServer;
import java.io.IOException;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import org.jspecify.annotations.Nullable;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Reads what the program {@code tenure} publishes, and the reverse. */
class ConfigSetTest extends SharedServer {
    @Test
    void readsInheritedItemsAndOverridesOfTheProgram() {
        tenure.put("/config/base", "{\"log\":{\"level\":\"info\",\"format\":\"json\"},\"port\":\"8080\",\"on\":\"true\"}");
        server.run("config", "set", "shop", "extends", "base");
        server.run("config", "set", "shop", "workers", "4");
        server.run("config", "set", "shop", "log.level", "debug", "--for", "1h");
        server.run("config", "set", "shop", "ratio", "0.5", "--for", "1h");
        tenure.put("/config-overrides/shop/removed", "1");
        Config config = tenure.config("shop").read();
        assertThat(config.toJson()).isEqualTo(exported("shop"));
        assertThat(config.items()).containsOnlyKeys("log", "port", "on", "workers", "ratio");
        assertThat(config.getString("log.level", "")).isEqualTo("debug");
        assertThat(config.getInt("port", 0)).isEqualTo(8080);
        assertThat(config.getBoolean("on", false)).isTrue();
        assertThat(config.getDouble("ratio", 0)).isEqualTo(0.5);
        assertThat(config.getLong("missing", 7)).isEqualTo(7);
        assertThatThrownBy(() -> config.getInt("ratio", 0)).isInstanceOf(InvalidConfigException.class).hasMessageContaining("ratio");
        assertThatThrownBy(() -> config.getBoolean("port", true)).isInstanceOf(InvalidConfigException.class);
    }

    @Test
    void refusesANumberThatItCannotStoreExactly() {
        ConfigSet set = tenure.config("numbers");
        assertInvalid(() -> set.put("a", new BigInteger("123456789012345678901234567890")), "as a string");
        assertInvalid(() -> set.put("a", new BigDecimal("0.1234567890123456789012")), "as a string");
        set.put("a", new BigDecimal("19.90"));
        assertThat(set.read().items()).containsEntry("a", 19.9);
    }

    @Test
    void keepsTheOrderAsTheProgramDoes(@TempDir Path folder) throws IOException {
        tenure.put("/config/rules", "{\"z\":1,\"m\":[{\"y\":1,\"b\":2}],\"k\":3}\t");
        tenure.put("/config/gateway", "{\"x\":1,\"k\":4,\"extends\":\"rules\"}\t");
        tenure.config("gateway").put("a", 5);
        server.run("config", "set", "gateway", "z", "2", "--for", "1h");
        Path file = folder.resolve("gateway.json");
        tenure.config("gateway").follow(file).close();
        Config config = tenure.config("gateway").read();
        assertThat(config.items().keySet()).containsExactly("z", "m", "x", "k", "a");
        assertThat(config.toJson()).isEqualTo(exported("gateway"));
        assertThat(new ConfigFile(file, warning -> {}).load().toJson()).isEqualTo(config.toJson());
    }

    @Test
    void typesAndNestsOverridesAsTheProgramDoes() {
        tenure.put("/config/typed", "{\"a\":{\"b\":1,\"c\":{}},\"a.d\":2}");
        for (String text : new String[] {"1.10", "1.5", "100.0", "1e3", "-0", "007", "null", "", "x", "\"q\"", "[1,true]", "{}", "{d:1}",
            "{\"d\":3}", "{\"x\":1,\"x\":2}", "{\"x.y\":1,\"x\":{\"y\":2}}", "18446744073709551615", "[18446744073709551616]"}) {
            tenure.put("/config-overrides/typed/a", text);
            assertThat(tenure.config("typed").read().toJson()).as(text).isEqualTo(exported("typed"));
        }
    }

    @Test
    void theProgramReadsAndRollsBackWhatJavaPublishes() {
        ConfigSet set = tenure.config("mail").by("ann", "more orders");
        assertThat(set.publish(singletonMap("log", singletonMap("level", "info")))).isEqualTo(1);
        assertThat(set.put("log.level", "调试\"<")).isEqualTo(2);
        assertThat(set.put("log.level", "调试\"<")).isEqualTo(2);
        assertThat(exported("mail")).isEqualTo("{\"log\":{\"level\":\"调试\\\"<\"}}");
        Map<String, @Nullable Object> changes = new HashMap<>();
        changes.put("log.level", null);
        changes.put("ports", Arrays.asList(25, Long.MAX_VALUE));
        assertThat(set.patch(changes)).isEqualTo(3);
        assertThat(exported("mail")).isEqualTo("{\"ports\":[25,9223372036854775807]}");
        assertThat(server.run("config", "history", "mail")).contains("ann", "more orders");
        server.run("config", "rollback", "mail", "1");
        assertThat(set.read().get("log.level")).isEqualTo("info");
        assertThat(set.put("x", true)).isEqualTo(5);
    }

    @Test
    void concurrentUpdatesLoseNothingAndTheHistoryIsLimited() throws Exception {
        ConfigSet set = tenure.config("counter");
        List<CompletableFuture<Long>> calls = new ArrayList<>();
        for (int i = 0; i < 8; i++) {
            calls.add(set.updateAsync(old -> singletonMap("n", old.getInt("n", 0) + 1)));
        }
        for (CompletableFuture<Long> call : calls) {
            Waiting.resultOf(call);
        }
        assertThat(set.read().get("n")).isEqualTo(8L);
        tenure.put("/config-history/counter/106", "{}");
        set.put("n", 0);
        assertThat(tenure.list("/config-history/counter/")).extracting(kv -> kv.key().replaceAll("\\D", ""))
                .containsOnly("8", "106", "107");
    }

    @Test
    void aReaderFollowsTheChainAndKeepsTheLastGoodVersion() {
        tenure.config("parent").put("n", 1);
        tenure.config("child").put("extends", "parent");
        List<Integer> seen = new CopyOnWriteArrayList<>();
        try (ConfigReader reader = tenure.config("child").follow()) {
            reader.onChange(config -> seen.add(config.getInt("n", 0)));
            eventually(() -> assertThat(seen).containsExactly(1));
            server.run("config", "set", "parent", "n", "2", "--for", "1h");
            eventually(() -> assertThat(seen).containsExactly(1, 2));
            server.run("config", "rm", "parent", "n", "--override");
            eventually(() -> assertThat(seen).containsExactly(1, 2, 1));
            tenure.put("/config/parent", "{");
            eventually(() -> assertThat(reader.problem()).isInstanceOf(InvalidConfigException.class));
            assertThat(reader.latest().get("n")).isEqualTo(1L);
            tenure.config("parent").publish(singletonMap("n", 3));
            eventually(() -> assertThat(seen).containsExactly(1, 2, 1, 3));
            assertThat(reader.problem()).isNull();
        }
    }

    @Test
    void aReaderStartsWithItsFileDuringAnOutage(@TempDir Path directory) throws IOException {
        Path file = directory.resolve("saved.json");
        tenure.config("saved").put("n", 1);
        tenure.config("saved").follow(file).close();
        assertThat(Files.getPosixFilePermissions(file)).extracting(Enum::name).containsOnly("OWNER_READ", "OWNER_WRITE");
        try (Proxy proxy = Proxy.to(server.endpoint());
                Tenure cutOff = Tenure.builder().endpoints(proxy.endpoint()).requestTimeout(ofSeconds(2)).build()) {
            proxy.down();
            assertThatThrownBy(() -> cutOff.config("saved").follow(directory.resolve("missing")))
                    .isInstanceOf(UnavailableException.class).hasMessageContaining("no saved version");
            tenure.config("saved").put("n", 2);
            ConfigReader reader = cutOff.config("saved").follow(file);
            assertThat(reader.latest().get("n")).isEqualTo(1L);
            assertThat(reader.problem()).isInstanceOf(UnavailableException.class);
            proxy.restore();
            eventually(() -> assertThat(reader.latest().get("n")).isEqualTo(2L));
            assertThat(file).hasContent("{\"n\":2}");
        }
    }

    @Test
    void overridesEndInAnOutageAlsoAfterARestart(@TempDir Path directory) {
        Path file = directory.resolve("saved.json");
        tenure.config("ending").put("n", 1);
        try (Proxy proxy = Proxy.to(server.endpoint());
                Tenure cutOff = Tenure.builder().endpoints(proxy.endpoint()).requestTimeout(ofSeconds(2)).build()) {
            ConfigReader reader = cutOff.config("ending").follow(file);
            server.run("config", "set", "ending", "extra", "3", "--for", "1h");
            server.run("config", "set", "ending", "n", "2", "--for", "3s");
            eventually(() -> assertThat(reader.latest().toJson()).isEqualTo("{\"extra\":3,\"n\":2}"));
            proxy.down();
            eventually(() -> assertThat(reader.latest().toJson()).isEqualTo("{\"extra\":3,\"n\":1}"));
            assertThat(cutOff.config("ending").follow(file).latest().toJson()).isEqualTo("{\"extra\":3,\"n\":1}");
        }
    }

    @Test
    void aReaderWithAPasswordStartsWithItsFileAndLogsInLater(@TempDir Path directory) throws IOException {
        try (TenureServer secured = TenureServer.start(); Proxy proxy = Proxy.to(secured.endpoint())) {
            secured.run("config", "set", "saved", "n", "2");
            Auth.enable(secured, "/config");
            for (Runnable outage : new Runnable[] {proxy::down, proxy::silence}) {
                Path file = Files.write(directory.resolve("saved.json"), Collections.singleton("{\"n\":1}"));
                outage.run();
                try (Tenure cutOff = Auth.user(secured).endpoints(proxy.endpoint()).requestTimeout(ofSeconds(2)).build()) {
                    ConfigReader reader = cutOff.config("saved").follow(file);
                    assertThat(reader.latest().get("n")).isEqualTo(1L);
                    proxy.restore();
                    eventually(() -> assertThat(reader.latest().get("n")).isEqualTo(2L));
                }
            }
        }
    }

    @Test
    void damagedSetsAreErrors() {
        assertThatThrownBy(tenure.config("damaged")::follow).isInstanceOf(NotFoundException.class);
        for (String text : new String[] {"", "[]", "{} x", "{\"extends\":1}", "{\"extends\":\"damaged\"}", "{\"extends\":\"none\"}",
            repeat("{\"a\":", 50_000)}) {
            tenure.put("/config/damaged", text);
            assertThatThrownBy(tenure.config("damaged")::read).isInstanceOf(InvalidConfigException.class);
        }
    }

    @Test
    void aChainHasAtMost32Sets() {
        Txn txn = tenure.txn().put("/config/c1", "{\"n\":1}");
        for (int i = 2; i <= 33; i++) {
            txn = txn.put("/config/c" + i, "{\"extends\":\"c" + (i - 1) + "\"}");
        }
        txn.commit();
        assertThat(tenure.config("c32").read().get("n")).isEqualTo(1L);
        assertThatThrownBy(tenure.config("c33")::read).isInstanceOf(InvalidConfigException.class);
        assertInvalid(() -> tenure.config("long").put("extends", "c32"), "at most 32");
        assertInvalid(() -> tenure.config("c1").put("extends", "c2"), "extend itself");
    }

    @Test
    void wrongArgumentsPublishNothing() {
        ConfigSet set = tenure.config("wrong");
        List<Object> cycle = new ArrayList<>();
        cycle.add(Collections.singletonList(cycle));
        assertInvalid(() -> tenure.config("a/b"), "slash");
        assertInvalid(() -> set.put(" a", 1), "no space");
        assertInvalid(() -> set.put("a", Double.NaN), "finite");
        assertInvalid(() -> set.put("a", ofSeconds(1)), "Duration");
        assertInvalid(() -> set.put("a", cycle), "contains itself");
        assertInvalid(() -> set.put("a", singletonMap(1, 2)), "strings");
        assertInvalid(() -> set.put("a", repeat("12345678", 65_536)), "limit");
        assertInvalid(() -> set.put("extends", 1), "name of a set");
        assertThatThrownBy(() -> set.put("extends", "none")).isInstanceOf(NotFoundException.class);
        assertThatThrownBy(set::read).isInstanceOf(NotFoundException.class);
    }

    @Test
    void aLimitedUserPublishesUnderItsName() {
        try (TenureServer secured = TenureServer.start()) {
            Auth.enable(secured);
            Auth.runAsRoot(secured, "role", "allow", Auth.USER, "--config", "shop");
            try (Tenure user = Auth.user(secured).build()) {
                user.config("shop").put("n", 1);
                ConfigReader reader = user.config("shop").follow();
                user.config("shop").put("n", 2);
                eventually(() -> assertThat(reader.latest().get("n")).isEqualTo(2L));
                assertThat(user.list("/config-history/shop/").get(0).text()).contains("\"user\":\"app\"");
                assertThatThrownBy(user.config("other")::read).isInstanceOf(PermissionException.class).hasMessageContaining("other");
            }
        }
    }

    private String exported(String set) {
        return server.run("config", "export", set, "--format", "json").replaceAll("\\s", "");
    }

    private static String repeat(String text, int count) {
        return String.join("", Collections.nCopies(count, text));
    }
}
