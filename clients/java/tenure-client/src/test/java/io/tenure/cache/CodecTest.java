package io.tenure.cache;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.io.IOException;
import java.lang.reflect.Type;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.util.Arrays;
import java.util.Collections;
import java.util.Date;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.zip.CRC32;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledForJreRange;
import org.junit.jupiter.api.condition.JRE;
import org.junit.jupiter.api.io.TempDir;

/** The formats of the codecs, and that only the caller chooses the class of a value. */
class CodecTest {
    static class Order {
        Instant at;
        ZonedDateTime due;
        ZoneId zone;
        Map<LocalDate, Duration> work;
        Date date;
        byte[] data;
        Optional<Long> number;
        Object extra;
    }

    @Test
    void jsonHasFormatsThatOtherLanguagesRead() {
        byte[] json = json("{'at':'2026-01-02T03:04:05.000000006Z','due':'2026-01-02T03:04+01:00[Europe/Paris]','zone':'Asia/Tokyo',"
                + "'work':{'2026-01-02':'PT1H'},'date':'2026-01-02T03:04:05.678Z','data':'AQI=','number':7,"
                + "'extra':['<中>',9007199254740993]}");
        Codec<Order> codec = Codec.json(Order.class);
        Order order = codec.decode(json);
        assertThat(order.work).containsEntry(LocalDate.of(2026, 1, 2), Duration.ofHours(1));
        assertThat(order.number).contains(7L);
        assertThat(codec.encode(order)).isEqualTo(json);
        order.number = Optional.empty();
        assertThat(codec.decode(codec.encode(order)).number).isEmpty();
        Codec<List<Instant>> list = Codec.json(List.class, Instant.class);
        assertThat(list.decode(json("['1970-01-01T01:00:00+01:00']"))).containsExactly(Instant.EPOCH);
    }

    @Test
    void storedDataNeverSelectsAClass() {
        byte[] json = json("{'@class':'java.util.Date','extra':{'@class':'java.util.Date','@type':'java.util.Date'}}");
        assertThat(Codec.json(Order.class).decode(json).extra).isInstanceOf(Map.class);
        assertThatThrownBy(() -> Codec.json(Class.class).decode(json("'java.util.Date'"))).isInstanceOf(CodecException.class);
    }

    @Test
    void decodesToARecordOfTheCallersClassLoader(@TempDir Path directory) throws Exception {
        boolean hasRecords = Double.parseDouble(System.getProperty("java.specification.version")) >= 16;
        String source = hasRecords ? "record Cart(int count) {}" : "class Cart { int count; }";
        Path file = Files.write(directory.resolve("Cart.java"), source.getBytes(UTF_8));
        assertThat(ToolProvider.getSystemJavaCompiler().run(null, null, null, "-cp", directory.toString(), file.toString())).isZero();
        // A restart of an application loads the same name again.
        for (int i = 0; i < 2; i++) {
            try (URLClassLoader loader = new URLClassLoader(new URL[] {directory.toUri().toURL()})) {
                Class<?> type = loader.loadClass("Cart");
                Codec<Object> codec = Codec.json((Type) type);
                Object cart = codec.decode(json("{'count':3}"));
                assertThat(cart).isExactlyInstanceOf(type);
                assertThat(codec.encode(cart)).isEqualTo(json("{'count':3}"));
            }
        }
    }

    @Test
    @EnabledForJreRange(min = JRE.JAVA_17)
    void theErrorNamesAMissingOpens() {
        Order order = new Order();
        order.extra = new CRC32();
        String[] advice = {"opens PACKAGE to io.tenure", "java.util.zip"};
        assertThatThrownBy(() -> Codec.json(CRC32.class)).isInstanceOf(CodecException.class).hasMessageContainingAll(advice);
        assertThatThrownBy(() -> Codec.json(Order.class).encode(order)).isInstanceOf(CodecException.class).hasMessageContainingAll(advice);
    }

    @Test
    void badDataAndBadTypesGiveATypedError() {
        Codec<Order> codec = Codec.json(Order.class);
        String deep = "{'extra':" + String.join("", Collections.nCopies(100_000, "["));
        for (String bad : Arrays.asList("", "null", "[]", "{} {}", "{at:1}", "{'at':'noon'}", deep)) {
            assertThatThrownBy(() -> codec.decode(json(bad))).isInstanceOf(CodecException.class).hasMessageContaining("Order");
        }
        Order cycle = new Order();
        cycle.extra = Collections.singletonList(cycle);
        assertThatThrownBy(() -> codec.encode(cycle)).isInstanceOf(CodecException.class).hasMessageContaining("cycles");
        assertThatThrownBy(() -> Codec.json(Map.class, String.class)).isInstanceOf(CodecException.class);
        assertThatThrownBy(() -> Codec.text().decode(new byte[] {-1})).isInstanceOf(CodecException.class);
        Codec<byte[]> failing = Codec.of(value -> value, bytes -> {
            throw new IOException("truncated");
        });
        assertThatThrownBy(() -> failing.decode(new byte[0])).isInstanceOf(CodecException.class).hasCauseInstanceOf(IOException.class);
    }

    private static byte[] json(String withSingleQuotes) {
        return withSingleQuotes.replace('\'', '"').getBytes(UTF_8);
    }
}
