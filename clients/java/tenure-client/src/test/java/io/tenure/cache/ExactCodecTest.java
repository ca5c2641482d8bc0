package io.tenure.cache;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.math.BigDecimal;
import java.sql.Timestamp;
import java.time.Instant;
import java.util.AbstractList;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.PriorityQueue;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.PriorityBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;

/** The codecs for JSON never change a value silently. */
class ExactCodecTest {
    static class Payment {
        int cents = 100;
    }

    static class Refund extends Payment {
        String reason = "secret";
    }

    static class Page extends ArrayList<String> {
        private static final long serialVersionUID = 1L;
        int total;
    }

    static class Cart {
        List<Payment> payments;
        HashSet<Payment> unordered;
        Map<String, BigDecimal> prices;
        Set<String> tags;
        Runnable action;
        Object extra;
        Timestamp time;
        Page page;
        Cart parent;
        int[] counts;
        PriorityQueue<String> queue;
        PriorityBlockingQueue<String> blockingQueue;
    }

    static class Action implements Runnable {
        @Override
        public void run() {}
    }

    private final Codec<Cart> exact = Codec.exact(Cart.class);

    private static Cart cart(Consumer<Cart> change) {
        Cart cart = new Cart();
        change.accept(cart);
        return cart;
    }

    private void assertRefused(String path, Consumer<Cart> change) {
        assertThatThrownBy(() -> exact.encode(cart(change))).isInstanceOf(CodecException.class).hasMessageContaining(path);
    }

    @Test
    void exactReturnsWhatWasPutWithTheBytesOfJson() {
        Cart cart = new Cart();
        cart.payments = Arrays.asList(new Payment(), null);
        cart.unordered = new HashSet<>(Arrays.asList(new Payment(), new Payment(), new Payment()));
        cart.unordered.iterator().next().cents = 7;
        cart.prices = Collections.singletonMap("tea", new BigDecimal("1.000000000000000001"));
        cart.extra = Collections.singletonMap("count", 1L);
        cart.counts = new int[] {1};
        byte[] bytes = exact.encode(cart);
        assertThat(exact.decode(bytes)).usingRecursiveComparison().isEqualTo(cart);
        assertThat(Codec.json(Cart.class).encode(cart)).isEqualTo(bytes);
        assertThat(exact.encode(exact.decode(bytes))).hasSameSizeAs(bytes);
    }

    @Test
    void exactRefusesEachChange() {
        assertRefused("value.payments[] is a", cart -> cart.payments = Arrays.asList(new Refund()));
        assertRefused("value.unordered[]", cart -> cart.unordered = new HashSet<>(Arrays.asList(new Refund())));
        assertRefused("value.extra", cart -> cart.extra = 1);
        assertRefused("value.extra", cart -> cart.extra = Collections.singleton("a"));
        assertRefused("value.extra{}.value", cart -> cart.extra = Collections.singletonMap("a", new BigDecimal("1.10")));
        assertRefused("value.extra{}.key", cart -> cart.extra = Collections.singletonMap(1L, "a"));
        assertRefused("comparator", cart -> cart.tags = new TreeSet<>(String.CASE_INSENSITIVE_ORDER));
        assertRefused("comparator", cart -> cart.queue = new PriorityQueue<>(String.CASE_INSENSITIVE_ORDER));
        assertRefused("comparator", cart -> cart.blockingQueue = new PriorityBlockingQueue<>(1, String.CASE_INSENSITIVE_ORDER));
        assertRefused("value.time", cart -> cart.time = Timestamp.from(Instant.ofEpochSecond(1, 1)));
        assertRefused("value.parent", cart -> cart.parent = cart);
        assertRefused("value.page.total", cart -> {
            cart.page = new Page();
            cart.page.total = 3;
        });
    }

    @Test
    void aStoredNumberIsReadExactlyOrRefused() {
        assertThat(read(Byte.class, "-128")).isEqualTo(Byte.MIN_VALUE);
        assertThat(read(Long.class, "9007199254740993.0")).isEqualTo(9007199254740993L);
        assertThat(read(Object.class, "[1,1.0,-0.0,0.10000000000000001,100000000000000000000,5e-324]"))
                .isEqualTo(Arrays.<Object>asList(1L, 1.0, -0.0, 0.1, 1e20, Double.MIN_VALUE));
        assertUnreadable(byte.class, "200");
        assertUnreadable(Short.class, "40000");
        assertUnreadable(int.class, "1.00000000000000000001");
        assertUnreadable(long.class, "9223372036854775808");
        assertUnreadable(long.class, "1e999999999");
        for (String number : Arrays.asList("12345678901234567890123", "9007199254740993.0", "1e999", "1e-999")) {
            assertUnreadable(Object.class, number);
        }
    }

    private static <T> T read(Class<T> type, String json) {
        return Codec.exact(type).decode(Codec.text().encode(json));
    }

    private static void assertUnreadable(Class<?> type, String json) {
        assertThatThrownBy(() -> read(type, json)).isInstanceOf(CodecException.class);
    }

    @Test
    void jsonRefusesWhatItCannotReadBack() {
        assertThatThrownBy(() -> Codec.json(Cart.class).encode(cart(cart -> cart.action = new Action())))
                .isInstanceOf(CodecException.class).hasMessageContaining("interfaces");
    }

    @Test
    void jsonRefusesWhatWouldComeBackChanged() {
        assertThatThrownBy(() -> Codec.json(Payment.class).encode(new Refund())).isInstanceOf(CodecException.class)
                .hasMessageContaining("Refund").hasMessageNotContaining("secret");
    }

    @Test
    void aSetWithoutEqualsNeedsNoSearchForEachElement() {
        AtomicInteger readCount = new AtomicInteger();
        HashSet<Cart> carts = new HashSet<>();
        for (long i = 0; i < 200; i++) {
            Cart cart = new Cart();
            cart.extra = i;
            cart.payments = new AbstractList<Payment>() {
                @Override
                public Payment get(int index) {
                    readCount.incrementAndGet();
                    return new Payment();
                }

                @Override
                public int size() {
                    return 1;
                }
            };
            carts.add(cart);
        }
        Codec.exact(HashSet.class, Cart.class).encode(carts);
        assertThat(readCount).hasValueLessThan(5 * carts.size());
    }
}
